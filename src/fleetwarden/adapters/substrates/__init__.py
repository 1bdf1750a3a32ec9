"""Substrates that run services, one package each, and the dry-run actuator.

An observer only reads. An actuator changes one target, once per key, and makes no decisions.
"""
