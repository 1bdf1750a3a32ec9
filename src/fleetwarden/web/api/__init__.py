"""Request handling shared by the routes: authentication, parsing, responses and errors."""
