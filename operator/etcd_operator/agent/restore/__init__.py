"""Downloads a backup and prepares a new data directory from it on a member's volume."""
