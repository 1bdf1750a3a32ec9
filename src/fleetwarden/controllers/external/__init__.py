"""Governance of actions that another system executes."""
