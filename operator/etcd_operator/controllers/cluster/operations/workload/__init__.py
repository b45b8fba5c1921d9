"""Maintains the objects that the members need, and their metadata."""
