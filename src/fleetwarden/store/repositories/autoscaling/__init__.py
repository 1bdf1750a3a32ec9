"""Repositories of intents, samples, cooldowns and allocations."""
