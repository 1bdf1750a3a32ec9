"""The cases that fail today, with the harm.  `make trial` fails on them, and CI's sample leaves them out."""

KNOWN_FAILURES = {}
