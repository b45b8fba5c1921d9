"""Definitions that the controllers share with their helper pods."""
