"""Reads and writes backup stores."""
