"""The leader elections of a control plane's controllers, as their Leases tell of them."""

import threading
from collections.abc import Callable
from dataclasses import dataclass, field
from datetime import UTC, datetime

import requests

from devtools.timeouts import STARVED
from e2e.framework.cluster import Manifest
from e2e.framework.hosted import CONTROLLERS

LEASES = "/apis/coordination.k8s.io/v1/namespaces/kube-system/leases"
#: Seconds that a controller's Lease lasts.
LEASE = 15


@dataclass(kw_only=True, slots=True)
class Elections:
    """What was seen of them."""

    #: Seconds between two renewals of a controller's Lease, the longest, and who held it.
    gaps: dict[str, float] = field(default_factory=dict)
    holders: dict[str, set[str]] = field(default_factory=dict)
    #: The cluster's patience when a Lease was renewed late, the most.
    patience: float = 1.0

    def watch(self, leases: Callable[[], list[Manifest]], patience: Callable[[], float], over: threading.Event) -> None:
        """Look at the Leases again and again; what counts is when their holders say that they renewed them.

        leases: may raise what requests do, and IndexError or KeyError, while no API server answers.
        """
        renewed: dict[str, datetime] = {}
        while not over.wait(0.5):
            try:
                items = leases()
            except (requests.RequestException, IndexError, KeyError):
                continue
            for item in items:
                name, spec = item["metadata"]["name"], item["spec"]
                if name not in CONTROLLERS or not spec.get("renewTime"):
                    continue
                at = datetime.fromisoformat(spec["renewTime"])
                gap = (at - renewed.get(name, at)).total_seconds()
                renewed[name] = at
                if gap > LEASE / 2:
                    self.patience = max(self.patience, patience())
                self.gaps[name] = max(self.gaps.get(name, 0.0), gap)
                self.holders.setdefault(name, set()).add(spec["holderIdentity"])
        for name, at in renewed.items():  # who has stopped renewing counts too
            self.gaps[name] = max(self.gaps[name], (datetime.now(UTC) - at).total_seconds())

    def check_kept(self) -> None:
        """Nobody lost an election: every holder kept its Lease all the while.

        On a machine so starved that they renew too late whatever their etcd does, they may lose it, and win it back.
        """
        assert set(self.holders) == set(CONTROLLERS)
        assert max(self.gaps.values()) < LEASE * self.patience, self.gaps
        assert self.patience >= STARVED or max(map(len, self.holders.values())) == 1, self.holders

    def check_led(self) -> None:
        """A Lease that ran out was taken by somebody before it would have run out once more.

        For controllers that ask the API server on their own node alone, as kubeadm sets them up: while that one
        restarts, they may lose an election to those on other nodes.
        """
        assert set(self.holders) == set(CONTROLLERS)
        assert max(self.gaps.values()) < 2 * LEASE * self.patience, self.gaps
