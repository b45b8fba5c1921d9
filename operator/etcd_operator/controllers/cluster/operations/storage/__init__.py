"""Annotates, expands and cleans up member volumes."""
