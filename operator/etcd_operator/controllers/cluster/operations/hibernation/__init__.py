"""Stops all pods of a cluster, and starts them again on the same volumes."""
