"""Maintains the proxy and the client Secrets."""
