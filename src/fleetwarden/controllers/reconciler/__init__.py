"""The reconciler: proposes actions that move observed state to desired state."""
