"""The connection to an engine: transports, API differences and the plane's own container."""
