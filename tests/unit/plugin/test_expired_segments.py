"""What the plugin says about a time whose segments have expired, while the backups around it remain."""

from pathlib import Path

import pytest

from etcd_operator.agent.continuous.prune import prune
from etcd_operator.core.store.continuous import PruneTask
from kubectl_etcd.errors import CommandError
from support.past import SINCE_START, Past, documents, stored_object, time_of

SELECTION = ("configmap/web",)


@pytest.fixture
async def past(tmp_path: Path, capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch) -> Past:
    """The backups have the revisions 3, 13 and 23. The window starts with the last one."""
    past = Past(tmp_path, capsys, monkeypatch)
    while past.history.revision < 32:
        revision = past.put("configmaps/shop/web", stored_object("ConfigMap", data={"n": str(past.history.revision)}))
        if revision > 3:
            folder = (await past.record()).parent
        if revision % 10 == 3:
            await past.back_up()
    await prune(PruneTask(schedule=folder.stem, timeline="ns.e1", revision=23), past.store)
    return past


@pytest.mark.merge
def test_time_before_the_window_is_refused(past: Past) -> None:
    with pytest.raises(CommandError, match=r"outside the recovery window\. The nearest recovery point is"):
        past.read("get", *SELECTION, f"--at={time_of(18)}")
    assert '"n": "12"' in past.read("get", *SELECTION, "--from=base-e1-13", "-ojson")[0]


@pytest.mark.merge
def test_listing_shows_one_window_and_no_problem(past: Past) -> None:
    output = "".join(past.read("backups", "--verify=Checksum"))
    assert (output.count("Restorable"), output.count("ChecksumOK"), "missing" in output) == (1, 3, False)


@pytest.mark.merge
@pytest.mark.parametrize("selection", [SELECTION, ()], ids=["changes", "summary"])
def test_history_calls_the_time_before_the_window_no_gap(past: Past, selection: tuple[str, ...]) -> None:
    output = past.read("history", SINCE_START, *selection)[0]
    assert (output.count("Outside the recovery window"), "gap" in output.lower()) == (2, False)


@pytest.mark.merge
async def test_gap_within_the_window_is_still_one(past: Past) -> None:
    await past.back_up(compaction=past.put("configmaps/shop/web", stored_object("ConfigMap")))
    (summary,) = documents(past.read("history", SINCE_START, "-ojson")[0])
    assert [gap["isOutsideWindow"] for gap in summary["gaps"]] == [True, True, False]
