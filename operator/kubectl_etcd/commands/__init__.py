"""Implements the commands. They access Kubernetes with the `cluster` package and decide with the `model` package."""
