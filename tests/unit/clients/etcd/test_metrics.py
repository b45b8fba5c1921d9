"""A member's metrics are untrusted input. The integration tests cover the output of real etcd."""

import pytest

from etcd_operator.clients.etcd.metrics import parse_metrics

METRICS = """# HELP
etcd_disk_backend_commit_duration_seconds_sum 0.5
etcd_disk_backend_commit_duration_seconds_count 20
etcd_disk_wal_fsync_duration_seconds_sum {seconds}
etcd_disk_wal_fsync_duration_seconds_count 1.234567e+06
etcd_server_has_leader 1
etcd_server_proposals_applied_total 9
etcd_server_id{{server_id="1f"}} 1
"""


def test_large_counts_have_an_exponent() -> None:
    assert parse_metrics(METRICS.format(seconds="2").encode()).log_syncs.count == 1_234_567


@pytest.mark.parametrize("count", [0, 1])
def test_snapshot_transfer_is_read(count: int) -> None:
    text = METRICS.format(seconds="2") + (
        f'etcd_network_snapshot_receive_inflights_total{{From="b84ec2e7e0f01cbe"}} {count}\n'
        f"etcd_server_snapshot_apply_in_progress_total {1 - count}\n"
        "process_network_receive_bytes_total 8.77598222e+08\n"
    )
    metrics = parse_metrics(text.encode())
    assert (metrics.is_receiving_snapshot, metrics.is_applying_snapshot) == (count == 1, count == 0)
    assert metrics.network_received_bytes == 877_598_222


@pytest.mark.parametrize("seconds", ["NaN", "+Inf", "-1", "1e+999", "", "9" * 400])
def test_value_that_is_not_a_plausible_number_is_rejected(seconds: str) -> None:
    with pytest.raises(ValueError, match="fsync"):
        parse_metrics(METRICS.format(seconds=seconds).encode())
