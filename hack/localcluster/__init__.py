"""Run multi-node Kubernetes clusters on one Linux host and inject faults. This package implements `hack/cluster`.

`localcluster.build.artifacts` provides the programs and images. The operator does not import this package.
"""
