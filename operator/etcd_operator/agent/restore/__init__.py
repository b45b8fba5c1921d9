"""Downloads a backup and stages it on a member's volume."""
