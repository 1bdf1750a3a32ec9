"""The data folder, and backup, restore and migration of the store."""
