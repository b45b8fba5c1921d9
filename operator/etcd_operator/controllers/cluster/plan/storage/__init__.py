"""Records, expands and cleans up member volumes."""
