"""A private Docker engine with stand-in images, so that kind runs on a host that reaches no image registry."""
