"""Areas of the test suite. Each area is a pytest marker and an argument of `hack/test`.

Each test file belongs to exactly one area. With its slow tests, an area should take at most 45 minutes on two cores.
"""

from functools import cache
from pathlib import PurePath

#: A test file belongs to the first area that lists a word of its path.
KEYWORDS = {
    "kind": "first_day laptop",
    "tooling": "hack devtools localcluster e2e_framework",
    "histories": "random_histories state_machine operator_crashes operation_pairs promises simulator",
    "migration": "migration migrate",
    "kubeadm": "kubeadm apiserver",
    "binding": "binding bindings overrides served_data target_objects",
    "undelete": "undelete revert key_restore keyrestore keyspace controller_lease",
    "plugin": "plugin",
    "healing": "healing recovery corruption partition slow_members repairs bootstrap_guard datadir",
    "restore": "restore replay import drill relay agent_history",
    "backup": "backup backups catalog continuous encryption schedule snapshot store stores unmanaged",
    "tls": "tls pki ca cas certificate certificates handshake",
    "environments": "network locked_down pod_admission kubelet_timing arm64",
    "access": "access auth users proxy gateway password applications",
    "upgrade": "upgrade downgrade restart rollout version_guard stored_formats",
    "storage": "storage volume memory quota defragmentation compaction adoption ownership deletion hibernation",
    "membership": "membership member members create bootstrap lifecycle scale storm linearizability robustness",
    "install": "install deploy api docs monitoring bad_input spec",
    "runtime": "runtime main clients controllers core cluster product",
}
AREAS = tuple(sorted(KEYWORDS))


@cache
def find_area(test_file: PurePath) -> str | None:
    """Return the area of a test file, or None if its path has no keyword.

    Args:
        test_file: The path below the `tests` directory.
    """
    words = f"_{'_'.join(test_file.with_suffix('').parts)}_"
    for area, keywords in KEYWORDS.items():
        if any(f"_{keyword}_" in words for keyword in keywords.split()):
            return area
    return None
