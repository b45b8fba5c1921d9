"""Runs one reconcile, and finalizes deleted clusters."""
