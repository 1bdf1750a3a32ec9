"""SQL building blocks shared by both backends."""
