"""`hack/bench fleet`: measures the operator with many simulated clusters. See docs/content/benchmarks.md."""
