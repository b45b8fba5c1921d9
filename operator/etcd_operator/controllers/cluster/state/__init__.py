"""The observation of a cluster and the state that is computed from it."""
