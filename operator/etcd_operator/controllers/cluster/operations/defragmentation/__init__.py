"""Routine maintenance of the members' databases."""
