"""Issues certificates and rotates CAs."""
