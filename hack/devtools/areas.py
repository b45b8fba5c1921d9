"""Feature areas of the test suite. Each area is a pytest marker and an argument of `hack/test`."""

from pathlib import Path

#: A test file belongs to every area that lists a word of its file name.
KEYWORDS = {
    "api": ("crd", "api_etcdcluster", "api_units", "kinds", "bad_input", "spec", "deploy"),
    "auth": ("auth",),
    "backup": ("backup", "backups", "schedule", "snapshot", "save", "stream"),
    "binding": ("binding", "kubeadm", "apiserver", "api_server", "api_servers", "switch", "manifest", "readiness"),
    "healing": ("healing", "corruption", "partition", "old_data", "space", "full"),
    "linearizability": ("linearizability", "storm"),
    "membership": ("membership", "members", "scale", "bootstrap", "create", "adoption", "fuse"),
    "proxy": ("proxy", "draining"),
    "recovery": ("recovery", "forced", "commit"),
    "restore": ("restore", "restorable", "rollback", "relay", "fill", "filling", "drill"),
    "runtime": ("runtime", "kube"),
    "storage": ("storage", "growth", "claims", "memory"),
    "tls": ("tls", "pki", "certificates", "rotation", "expiry", "provided", "handshake"),
    "tooling": ("localcluster", "devtools", "demo", "e2e"),
    "upgrade": ("upgrade", "restart", "way_back"),
}
#: The area of all other files, so that the areas together cover the whole suite.
DEFAULT_AREA = "core"
AREAS = tuple(sorted([*KEYWORDS, DEFAULT_AREA]))


def areas_of(test_file: Path) -> list[str]:
    """Return the areas of a test file. There is always at least one."""
    name = f"_{test_file.stem}_"
    areas = [area for area, keywords in KEYWORDS.items() if any(f"_{keyword}_" in name for keyword in keywords)]
    return areas or [DEFAULT_AREA]
