"""Builds the pods for restores, quorum recovery and cleanup."""
