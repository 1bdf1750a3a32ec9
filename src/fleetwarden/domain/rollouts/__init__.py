"""Versions, health watches and the choice of a rollback target."""
