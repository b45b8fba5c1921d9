"""Adds, promotes and removes members."""
