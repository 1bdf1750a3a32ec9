"""Response types. Operations return them, the OpenAPI document is generated from them, and the CLI and MCP read them.

They use `typing_extensions.TypedDict`, because pydantic cannot describe the standard one before Python 3.12.
Clients must tolerate unknown fields.
"""
