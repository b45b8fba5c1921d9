"""Executes the steps of a plan."""
