"""Runs and observes migrations for the end-to-end tests and `hack/bench migrate`."""
