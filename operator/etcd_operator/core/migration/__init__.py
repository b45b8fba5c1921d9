"""Migration logic that the operator, the agent and the plugin share."""
