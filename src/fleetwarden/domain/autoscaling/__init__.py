"""Autoscaling rules: the `scaling:` parser, cooldowns, target tracking and HPA import."""
