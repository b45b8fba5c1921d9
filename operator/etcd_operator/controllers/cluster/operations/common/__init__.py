"""The step types, and functions that several rules use."""
