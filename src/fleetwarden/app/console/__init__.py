"""Views that only the console shows, and that combine records of several kinds."""
