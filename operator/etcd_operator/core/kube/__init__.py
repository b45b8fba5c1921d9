"""Names, conditions and comparisons for Kubernetes objects."""
