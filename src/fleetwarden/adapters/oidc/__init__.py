"""OpenID Connect: discovery, signing keys and the authorization code flow. It needs the extra `oidc`."""
