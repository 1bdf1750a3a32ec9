"""Admission control: the gate that evaluates policy and records each decision."""
