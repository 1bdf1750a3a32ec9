"""What is kept of each revision, to restore it in a rollback."""
