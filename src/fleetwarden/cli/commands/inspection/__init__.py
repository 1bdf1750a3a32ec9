"""Commands that show services, incidents and updates."""
