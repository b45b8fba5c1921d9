"""Code that the controllers, the agent and the kubectl plugin share. It sends no network requests."""
