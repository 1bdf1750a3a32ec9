"""`tune`: search for the cheapest scaling block that serves a recorded load."""
