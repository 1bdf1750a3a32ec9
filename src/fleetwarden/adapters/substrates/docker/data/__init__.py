"""The steps of a release that concern its data: backup, migration jobs and snapshots."""
