"""Implements `hack/test`, `hack/demo` and `hack/bench`. This package is not part of the operator image."""
