"""Derives the status and the events."""
