"""Computes what the members should run now."""
