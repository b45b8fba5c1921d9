"""Backup metadata, store settings and the rules for restoring a backup."""
