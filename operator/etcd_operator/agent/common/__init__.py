"""Code that several agent programs share."""
