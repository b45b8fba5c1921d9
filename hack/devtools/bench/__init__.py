"""The benchmarks of `hack/bench`."""
