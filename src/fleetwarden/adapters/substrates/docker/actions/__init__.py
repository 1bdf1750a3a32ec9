"""The writes of an action, and the checks before them."""
