"""Whether a service serves, and how long a replica may take to start."""
