"""Response types. Operations return them, the OpenAPI document is generated from them, and the CLI and MCP read them.

Clients must tolerate unknown fields.
"""
