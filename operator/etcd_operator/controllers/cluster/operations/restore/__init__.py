"""Restores a backup, and rolls a restore back."""
