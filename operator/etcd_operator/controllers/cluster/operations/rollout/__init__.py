"""Restarts the members one at a time."""
