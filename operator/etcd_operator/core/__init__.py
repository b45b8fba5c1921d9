"""Shared code without I/O."""
