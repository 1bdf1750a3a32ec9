"""The HTTP API and web console, which translate requests into `app` calls.

This layer parses input strictly, authenticates callers and maps errors to responses. Authorisation, attribution and
rules live below it, and it never uses a store, adapter or controller. `application` builds the ASGI app and `server`
serves it; only commands that serve import them.
"""
