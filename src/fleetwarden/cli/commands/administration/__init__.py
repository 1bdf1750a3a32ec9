"""Commands for tokens, the store, its records and assistants."""
