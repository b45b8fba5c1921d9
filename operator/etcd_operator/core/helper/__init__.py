"""What the controllers and their helper pods share."""
