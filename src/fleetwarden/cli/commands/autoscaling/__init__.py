"""Commands that feed, compare and tune autoscaling."""
