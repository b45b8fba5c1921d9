"""Decides the next change to the API servers."""
