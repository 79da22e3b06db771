"""TLS, authentication, and limits on what a client may cost."""
