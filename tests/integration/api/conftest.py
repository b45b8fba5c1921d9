"""Fixtures for the tests of the CRDs."""

from pathlib import Path
from uuid import uuid4

import pytest

from integration.kubectl import Kubectl


@pytest.fixture(scope="module")
def kubectl(admin_kubeconfig: Path, crds: None) -> Kubectl:
    """Return an administrator's kubectl for a new namespace."""
    tool = Kubectl(admin_kubeconfig, f"kinds-{uuid4().hex[:8]}")
    tool.ok("create", "namespace", tool.namespace)
    return tool
