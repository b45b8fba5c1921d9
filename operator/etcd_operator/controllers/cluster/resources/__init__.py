"""Builds the Kubernetes objects of a cluster."""
