"""Feature areas of the test suite. Each area is a pytest marker and an argument of `hack/test`."""

from pathlib import Path

#: A test file belongs to every area that lists a word of its file name or of its directory's name.
KEYWORDS = {
    "api": ("api", "bad_input", "spec", "deploy", "chart"),
    "auth": ("auth",),
    "backup": ("backup", "backups", "continuous", "encryption", "schedule", "snapshot", "save", "stream"),
    "binding": ("binding", "bindings", "kubeadm", "apiserver", "api_server"),
    "cli": ("plugin",),
    "docs": ("docs",),
    "healing": ("healing", "corruption", "partition", "quota"),
    "linearizability": ("linearizability", "storm"),
    "maintenance": ("defragmentation", "compaction", "quota", "usage"),
    "membership": ("membership", "members", "member", "scale", "bootstrap", "create", "adoption"),
    "migration": ("migration", "migrations", "migrate", "fence"),
    "monitoring": ("monitoring", "metrics", "alerts"),
    "network": ("network",),
    "proxy": ("proxy", "gateway"),
    "recovery": ("recovery", "commit"),
    "restore": ("restore", "restorable", "import", "relay", "stage", "drill", "revision_bump", "undelete"),
    "runtime": ("runtime", "kube", "main"),
    "storage": ("storage", "claims", "memory", "ownership", "hibernation"),
    "tls": ("tls", "pki", "certificate", "certificates", "ca", "handshake"),
    "tooling": ("localcluster", "hack", "devtools", "demo", "e2e_framework"),
    "upgrade": ("upgrade", "downgrade", "restart", "rollout", "admission"),
}
#: The area of all other files, so that the areas together cover the whole suite.
DEFAULT_AREA = "core"
AREAS = tuple(sorted([*KEYWORDS, DEFAULT_AREA]))


def areas_of(test_file: Path) -> list[str]:
    """Return the areas of a test file. There is always at least one."""
    name = f"_{test_file.parent.name}_{test_file.stem}_"
    areas = [area for area, keywords in KEYWORDS.items() if any(f"_{keyword}_" in name for keyword in keywords)]
    return areas or [DEFAULT_AREA]
