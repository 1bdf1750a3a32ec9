"""HTTP transport: security headers, proxies and connection handling."""
