"""Defragments the members' databases, and disarms the NOSPACE alarm."""
