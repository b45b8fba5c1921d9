"""The recorder, and the replay of its segments. `core.continuous` explains the design."""
