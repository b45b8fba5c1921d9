"""Recovers a lost quorum from the data of one member."""
