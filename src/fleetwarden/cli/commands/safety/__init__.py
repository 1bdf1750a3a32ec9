"""Commands for the policy, approvals and whatever else holds an action."""
