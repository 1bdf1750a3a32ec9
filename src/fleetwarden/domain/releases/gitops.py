"""The advice for a workload that a GitOps controller keeps equal to Git.

The plane never suspends that controller's sync, since that would also block the fix in Git.
"""


def undone_by_sync(controller: str) -> str:
    """Return the warning for a change of the pod template that this controller will apply again."""
    return f"the change will not last, because {controller} undoes it at its next sync: revert in Git"
