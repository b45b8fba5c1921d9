"""Reads a binding, its cluster and its API servers."""
