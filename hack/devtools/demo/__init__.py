"""The guided tour of `hack/demo`."""
