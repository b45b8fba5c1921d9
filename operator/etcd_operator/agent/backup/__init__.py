"""Saves, verifies and deletes backups."""
