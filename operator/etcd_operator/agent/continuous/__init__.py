"""The recorder, and the containers of a replay. `core.continuous` explains the design."""
