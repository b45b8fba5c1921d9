"""Reads a cluster's objects and queries its members."""
