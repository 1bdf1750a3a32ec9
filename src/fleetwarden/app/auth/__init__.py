"""Authentication: tokens, roles, rotation and single sign-on."""
