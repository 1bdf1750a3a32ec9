"""The policy engine: rules, budgets, approvers, freezes and the circuit breaker."""
