"""The observed state of a schedule."""
