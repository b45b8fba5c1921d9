"""Reads the state that the operator stores in annotations."""
