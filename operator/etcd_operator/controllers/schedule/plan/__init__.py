"""Decides which backups to create and delete."""
