"""Text formatting of API responses, shared by the CLI and the console.  Standard library only."""
