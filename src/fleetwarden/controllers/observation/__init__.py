"""Collection of observations, and the health signals derived from them."""
