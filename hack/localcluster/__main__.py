"""Entry point of `hack/cluster`."""

from localcluster.cli import main

main()
