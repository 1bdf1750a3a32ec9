"""Ports: the Protocols that controllers depend on. Their docstrings are the contract.

Implementations live in `store` or `adapters`, and a port never names one. Each docstring states the invariants, the
exceptions and who retries.
"""
