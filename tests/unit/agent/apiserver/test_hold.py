"""The second container of a node agent's pod outlives the agent, and then ends."""

from pathlib import Path
from types import SimpleNamespace

import pytest

from etcd_operator.agent.apiserver import hold


def test_hold_begins_when_the_agent_exits(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    for pid, words in {"7": b"configure-apiserver\0--digest=abc\0", "8": b"hold\0abc\0", "9": b"--digest=x\0"}.items():
        (tmp_path / pid).mkdir()
        (tmp_path / pid / "cmdline").write_bytes(words)
    clock = SimpleNamespace(now=0.0)

    def sleep(seconds: float) -> None:
        clock.now += seconds
        assert clock.now < 1000
        if clock.now > 300:
            (tmp_path / "7/cmdline").unlink(missing_ok=True)

    monkeypatch.setattr(hold, "time", SimpleNamespace(monotonic=lambda: clock.now, sleep=sleep))
    hold.main("abc", tmp_path)
    assert clock.now == 300 + hold.HOLD_SECONDS
