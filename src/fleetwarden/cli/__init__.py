"""The command line, with one module per command group.

Commands contain no rules: they call a running plane over HTTP, or `app` if none is running, and render the result.
Imports are deferred to keep startup and `--help` fast.
"""

from fleetwarden.cli.entry import main

__all__ = ["main"]
