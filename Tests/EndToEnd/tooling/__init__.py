"""The manual, the packaging, the build's scripts and the harness itself."""
