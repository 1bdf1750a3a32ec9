"""Authentication: tokens, roles and rotation."""
