"""Rebuilding an etcd from one member: only when asked for, only for the loss that was named, only when it is safe."""

import json
from collections.abc import Mapping
from dataclasses import replace
from datetime import timedelta
from typing import Any

import pytest
import yaml

from etcd_operator.api import EtcdClusterStatus, RecoverySpec
from etcd_operator.controllers.cluster.plan.common.steps import Annotate, Apply, Delete, Outcome
from etcd_operator.controllers.cluster.plan.phases import plan
from etcd_operator.controllers.cluster.plan.recovery.force_new_cluster import refusal
from etcd_operator.controllers.cluster.plan.recovery.preconditions import objection
from etcd_operator.controllers.cluster.resources.config_map import RECOVERY_FILE, config_map
from etcd_operator.controllers.cluster.resources.desired import Recovery
from etcd_operator.controllers.cluster.resources.helpers.recovery_pod import log_pod, recovery_pod
from etcd_operator.controllers.cluster.resources.stateful_set import stateful_set
from etcd_operator.controllers.cluster.state.observation import Observation
from etcd_operator.controllers.cluster.status.report import status
from etcd_operator.core.kube import names as n
from etcd_operator.core.kube.compare import with_hash
from etcd_operator.core.kube.names import Manifest
from support.builders import (
    NAMES,
    NOW,
    annotated,
    answer,
    blueprint,
    down,
    edited,
    judged,
    leaderless,
    live,
    observation,
    pod,
    silent,
    terminated,
    with_answer,
    with_authorities,
    with_object,
    with_pod,
    with_spec,
    without,
)
from support.plans import planned

SINCE = "2026-11-21T11:00:00Z"
DIRECTORY = "/var/lib/etcd/a-peers.ns.svc.cluster.local/first"
FUSE = '{"level":"fatal","msg":"discovery failed","error":"cannot fetch cluster info from peer urls: no answer"}'


def lost(*gone: str, named: bool = True, ignored: str | None = None, **recovery: Any) -> Observation:
    """Three members, of which these lost pod and volume; the status names the loss, and the spec asks for this."""
    observed = replace(down(observation(), *gone), agent_image="operator:1")
    observed = without(observed, "claims", *(f"data-{name}" for name in gone))
    observed = with_status(observed, quorum_lost={"since": SINCE, "ignoredForceFrom": ignored} if named else None)
    return with_spec(observed, recovery=recovery)


def with_status(seen: Observation, **changes: Any) -> Observation:
    before = seen.cluster.status.model_dump(by_alias=True, exclude_none=True, mode="json")
    camel = {key.replace("quorum_lost", "quorumLost"): value for key, value in changes.items()}
    told = EtcdClusterStatus.model_validate({**before, **camel})
    return replace(seen, cluster=seen.cluster.model_copy(update={"status": told}))


def asking(seen: Observation, **recovery: Any) -> Observation:
    spec = seen.cluster.spec.model_copy(update={"recovery": RecoverySpec.model_validate(recovery)})
    return replace(seen, cluster=seen.cluster.model_copy(update={"spec": spec}))


def the_step(observed: Observation) -> Any:
    made = planned(observed)
    assert made.rule == "recover", made
    (step,) = made.steps
    return step


def record_of(manifest: Manifest) -> Mapping[str, Any]:
    found: Mapping[str, Any] = json.loads(manifest["metadata"]["annotations"][n.RECOVERY])
    return found


def told(observed: Observation) -> EtcdClusterStatus:
    looked = judged(observed)
    return status(looked, Outcome(plan=plan(looked)))


def condition(observed: Observation, type_: str) -> tuple[str, str]:
    found = next(each for each in told(observed).conditions if each.type == type_)
    return found.reason, found.message


# --- naming -----------------------------------------------------------------------------------------------------------


def test_a_lost_quorum_is_named_with_who_is_down_and_the_way_out() -> None:
    observed = lost("a-0", "a-1", named=False)
    reason, message = condition(observed, "Available")
    assert reason == "QuorumLost"
    assert "a-0: its pod is missing" in message
    assert "only if they are lost for good: spec.recovery.forceFrom: a-2" in message
    assert "acknowledged after revision 50 and never reached a-2 is lost" in message
    found = told(observed).quorum_lost
    assert found is not None
    assert (found.since, found.members, found.ignored_force_from) == (NOW, ("a-0", "a-1"), None)


def test_where_nobody_has_data_no_rebuild_is_offered_but_a_new_beginning() -> None:
    observed = without(lost("a-0", "a-1", "a-2"), "claims")
    assert (
        "no member has any data left: restore a backup (EtcdRestore), put a volume that has it back"
        in condition(observed, "Available")[1]
    )


def test_a_named_loss_keeps_its_name_until_a_quorum_answers() -> None:
    observed = lost("a-0", "a-1")
    assert (found := told(observed).quorum_lost) is not None
    assert f"{found.since:%H:%M}" == "11:00"
    assert told(with_status(observation(), quorum_lost={"since": SINCE})).quorum_lost is None


def test_a_wish_that_does_nothing_is_told_while_there_is_a_quorum() -> None:
    reason, message = condition(observation(recovery={"forceFrom": "a-2"}), "Progressing")
    assert reason == "AsSpecified"
    assert "spec.recovery.forceFrom: a-2 does nothing while there is a quorum" in message
    lost_again = with_status(
        observation(recovery={"forceFrom": "a-2"}), quorum_lost={"since": SINCE, "ignoredForceFrom": "a-2"}
    )
    assert condition(lost_again, "Progressing")[0] == "AsSpecified"


def test_nothing_is_done_about_a_lost_quorum_that_nobody_asks_for() -> None:
    made = planned(lost("a-0", "a-1"))
    assert made.rule != "recover"
    assert not [step for step in made.steps if isinstance(step, Delete)]


def test_without_any_answer_no_way_out_is_told() -> None:
    assert "forceFrom" not in condition(lost("a-0", "a-1", "a-2"), "Available")[1]


# --- asking -----------------------------------------------------------------------------------------------------------


def test_the_request_is_written_down_before_anything_is_stopped() -> None:
    step = the_step(lost("a-0", "a-1", forceFrom="a-2"))
    assert isinstance(step, Apply)
    assert step.manifest["kind"] == "ConfigMap"
    told = {"loss": SINCE, "member": "a-2", "state": "Stopping", "revision": 50}
    assert record_of(step.manifest).items() >= told.items()
    assert not record_of(step.manifest)["rivals"], "nobody else is left"
    assert set(step.manifest["data"]) == {"a-0.yaml", "a-1.yaml", "a-2.yaml"}
    assert "what was acknowledged after revision 50 and never reached a-2 is lost" in step.reason


def test_what_stands_in_the_spec_when_the_loss_is_named_does_not_count() -> None:
    observed = lost("a-0", "a-1", named=False, forceFrom="a-2")
    assert planned(observed).rule != "recover"
    assert (found := told(observed).quorum_lost) is not None
    assert found.ignored_force_from == "a-2"
    observed = lost("a-0", "a-1", ignored="a-2", forceFrom="a-2")
    assert planned(observed).rule != "recover"
    assert condition(observed, "Progressing")[0] == "RecoveryRefused"
    assert "take it out and set it again" in condition(observed, "Progressing")[1]


def test_taking_it_out_and_setting_it_again_counts() -> None:
    taken_out = lost("a-0", "a-1", ignored="a-2")
    assert (found := told(taken_out).quorum_lost) is not None
    assert found.ignored_force_from is None
    assert planned(lost("a-0", "a-1", forceFrom="a-2")).rule == "recover"


def test_a_quorum_that_answers_or_may_answer_is_never_rebuilt() -> None:
    named = {"quorum_lost": {"since": SINCE}}
    healthy = asking(with_status(observation(), **named), forceFrom="a-2")
    assert planned(healthy).rule != "recover"
    assert not refusal(judged(healthy))
    unknown = asking(with_status(observation(), **named), forceFrom="a-2", acceptDataLoss=True)
    for member in ("a-0", "a-1"):
        unknown = with_answer(unknown, member, silent())
    unknown = with_answer(unknown, "a-2", leaderless(answer(blueprint(), "a-2")))
    assert planned(unknown).rule != "recover"
    assert "not known whether the quorum is lost" in refusal(judged(unknown))


@pytest.mark.parametrize(
    ("asked", "why"),
    [("a-5", "is no member; the members are a-0, a-1, a-2"), ("a-1", "a-1 has no data to rebuild from: its volume is")],
)
def test_a_member_that_cannot_serve_is_refused_whatever_is_accepted(asked: str, why: str) -> None:
    observed = lost("a-0", "a-1", forceFrom=asked, acceptDataLoss=True)
    assert planned(observed).rule != "recover"
    assert why in condition(observed, "Progressing")[1]


def test_a_member_whose_directory_is_empty_is_refused() -> None:
    observed = down(observation(), "a-0")
    observed = with_pod(observed, "a-1", state=terminated(FUSE), ready=False)
    observed = with_answer(with_answer(observed, "a-1", None), "a-2", leaderless(answer(blueprint(), "a-2")))
    assert "a-1 has no data to rebuild from: the data directory is empty" in objection(judged(observed), "a-1")


def test_members_that_cannot_be_asked_may_have_more() -> None:
    observed = with_object(lost("a-0", "a-1", forceFrom="a-2"), "claims", observation().objects.claims["data-a-1"])
    assert planned(observed).rule != "recover"
    why = refusal(judged(observed))
    assert "a-1 may have newer data and cannot be asked (its pod is missing)" in why
    assert "PersistentVolumeClaim data-a-1" in why
    assert "then what was acknowledged after revision 50 and never reached a-2 is lost" in why
    assert planned(asking(observed, forceFrom="a-2", acceptDataLoss=True)).rule == "recover"


def test_the_most_advanced_member_is_the_one_to_take() -> None:
    behind = leaderless(answer(blueprint(members=5), "a-2", raft_index=90, revision=40))
    ahead = leaderless(answer(blueprint(members=5), "a-1", raft_index=95, revision=45))
    observed = without(observation(members=5), "claims", *(f"data-a-{i}" for i in (0, 3, 4)))
    observed = replace(observed, answers={}, agent_image="operator:1")
    observed = with_answer(with_answer(down(observed, "a-0", "a-3", "a-4"), "a-2", behind), "a-1", ahead)
    observed = with_status(observed, quorum_lost={"since": SINCE})
    assert "a-1 has newer data, revisions 41 to 45; set spec.recovery.forceFrom to a-1" in objection(
        judged(observed), "a-2"
    )
    assert not objection(judged(observed), "a-1")
    accepted = asking(observed, forceFrom="a-2", acceptDataLoss=True)
    lost = "what was acknowledged after revision 40 and never reached a-2 is lost, even if it reached a-1"
    assert lost in the_step(accepted).reason


def two_of_five(**recovery: Any) -> Observation:
    """Two members are left of five, which know of the same as committed."""
    observed = without(observation(members=5), "claims", *(f"data-a-{i}" for i in (0, 3, 4)))
    observed = down(replace(observed, answers={}, agent_image="operator:1"), "a-0", "a-3", "a-4")
    for name in ("a-1", "a-2"):
        observed = with_answer(observed, name, leaderless(answer(blueprint(members=5), name)))
    return asking(with_status(observed, quorum_lost={"since": SINCE}), **recovery)


def test_of_several_that_are_left_the_logs_are_compared_unless_the_loss_is_accepted() -> None:
    step = the_step(two_of_five(forceFrom="a-2"))
    assert record_of(step.manifest)["rivals"] == ["a-1", "a-2"]
    assert "never reached a-2 or a-1 is lost" in step.reason
    accepted = the_step(two_of_five(forceFrom="a-2", acceptDataLoss=True))
    assert "never reached a-2 is lost, even if it reached a-1" in accepted.reason


# --- a rebuild that is under way --------------------------------------------------------------------------------------


def recovery(state: Any, member: str = "a-2") -> Recovery:
    return Recovery(loss=SINCE, member=member, state=state, revision=50)


def under_way(state: Any, *, pods: tuple[str, ...] = (), claims: tuple[str, ...] = ("a-2",)) -> Observation:
    """A rebuild from a-2 whose record, and whose objects, are in this state."""
    made = replace(with_authorities(blueprint()), recovery=recovery(state))
    if state != "Stopping":
        made = replace(made, members=("a-2",), member_records={"a-2": made.member_records["a-2"]})
    observed = lost("a-0", "a-1", forceFrom="a-2")
    kept = [name for name in ("a-0", "a-1", "a-2") if name not in pods]
    observed = without(replace(observed, answers={}), "pods", *kept)
    for claim in claims:
        observed = with_object(observed, "claims", observation().objects.claims[f"data-{claim}"])
    observed = with_object(observed, "config_maps", live(with_hash(config_map(made))))
    return with_object(observed, "stateful_sets", live(with_hash(stateful_set(made))))


def one_off(*, ready: bool = False, **metadata: Any) -> Manifest:
    made = replace(blueprint(), recovery=recovery("Forcing"))
    manifest = recovery_pod(made, recovery("Forcing"), "operator:1")
    found = live(manifest, **metadata)
    running = pod("a-2", ready=ready)
    return {**found, "status": running["status"]}


def marked(observed: Observation) -> Observation:
    return annotated(observed, "claims", "data-a-2", members="a-2")


def test_first_all_members_are_stopped() -> None:
    observed = under_way("Stopping", pods=("a-1", "a-2"), claims=("a-1", "a-2"))
    observed = with_object(observed, "stateful_sets", observation().objects.stateful_sets["a"])
    step = the_step(observed)
    assert (step.manifest["kind"], step.manifest["spec"]["replicas"]) == ("StatefulSet", 0)


@pytest.mark.parametrize("kind", ["pods", "other_pods"])
def test_nothing_is_changed_while_a_pod_may_still_run_an_old_member(kind: str) -> None:
    old = pod("a-1", deletionTimestamp="2026-11-21T11:59:00Z", node="n7")
    observed = with_object(under_way("Stopping"), kind, old)
    made = planned(observed)
    assert (made.rule, made.steps) == ("recover", ())
    assert "a-1 is not proved gone yet on node n7; if that is off for good, delete the Node" in made.waiting
    assert condition(observed, "Progressing") == ("Recovering", made.waiting)
    assert told(observed).summary == "Rebuilding from a-2"


def test_a_stranger_that_mounts_a_members_volume_counts_as_an_old_member() -> None:
    stranger = pod("debug")
    stranger["spec"]["volumes"] = [{"name": "x", "persistentVolumeClaim": {"claimName": "data-a-1"}}]
    assert planned(with_object(under_way("Stopping"), "other_pods", stranger)).waiting


def test_it_can_be_taken_back_while_the_members_stop() -> None:
    step = the_step(asking(under_way("Stopping")))
    assert n.RECOVERY not in step.manifest["metadata"]["annotations"]
    assert "was taken out" in step.reason


def test_it_is_called_off_when_a_quorum_answers_again() -> None:
    observed = replace(under_way("Stopping", pods=("a-0", "a-1", "a-2")), answers=observation().answers)
    assert planned(observed).steps == (), "the status is to tell first that this loss is over"
    assert told(observed).quorum_lost is None
    assert "a quorum answers again" in the_step(with_status(observed, quorum_lost=None)).reason


def test_once_it_is_called_off_the_request_does_not_count_for_what_follows() -> None:
    """The members were being stopped: they end right after the quorum has answered, and has acknowledged writes."""
    stopped = with_status(under_way("Stopping"), quorum_lost=None)
    assert told(stopped).quorum_lost is None
    step = the_step(stopped)
    assert n.RECOVERY not in step.manifest["metadata"]["annotations"]
    after = with_object(stopped, "config_maps", live(step.manifest))
    assert planned(after).rule != "recover"
    assert (found := told(after).quorum_lost) is not None
    assert (found.since, found.ignored_force_from) == (NOW, "a-2")


def test_when_every_old_pod_is_gone_the_member_becomes_the_only_one_in_the_roster() -> None:
    step = the_step(under_way("Stopping", claims=("a-1", "a-2")))
    manifest = step.manifest
    assert record_of(manifest)["state"] == "Forcing"
    assert set(json.loads(manifest["metadata"]["annotations"][n.ROSTER])) == {"a-2"}
    assert set(manifest["data"]) == {"a-2.yaml", RECOVERY_FILE}
    file = yaml.safe_load(manifest["data"][RECOVERY_FILE])
    assert file["force-new-cluster"] is True
    assert all("127.0.0.1" in file[key] for key in ("listen-peer-urls", "listen-client-urls"))
    assert "force-new-cluster" not in manifest["data"]["a-2.yaml"]


def test_the_other_volumes_are_marked_before_the_member_is_alone() -> None:
    made = planned(under_way("Forcing", claims=("a-1", "a-2")))
    found = {step.name: dict(step.annotations) for step in made.steps if isinstance(step, Annotate)}
    assert found == {
        "data-a-1": {n.MEMBER_STATE: "removed", n.OLD_DATA: "first=2026-11-21T12:00:00Z"},
        "data-a-2": {n.MEMBER_STATE: "member", n.MEMBERS: "a-2"},
    }
    assert len(made.steps) == 2


def test_then_a_pod_of_its_own_makes_it_the_only_member() -> None:
    step = the_step(marked(under_way("Forcing")))
    manifest = step.manifest
    assert (manifest["kind"], manifest["metadata"]["name"], step.absent) == ("Pod", "a-2-recovery", True)
    (etcd,) = manifest["spec"]["containers"]
    assert etcd["command"][-1] == f"--config-file=/etc/etcd/$(POD_NAMESPACE)/{RECOVERY_FILE}"
    assert etcd["readinessProbe"]["httpGet"]["path"] == "/readyz?exclude=data_corruption"
    (before,) = manifest["spec"]["initContainers"]
    assert (before["image"], before["command"][-2:]) == (
        "operator:1",
        ["etcd_operator.agent.datadir.commit", DIRECTORY],
    )
    assert before["securityContext"] == etcd["securityContext"]
    assert {"name": "data", "persistentVolumeClaim": {"claimName": "data-a-2"}} in manifest["spec"]["volumes"]
    assert not n.selector_labels("a").items() <= manifest["metadata"]["labels"].items()


def test_without_the_operators_image_nothing_is_begun_and_no_write_is_dropped() -> None:
    asked = replace(lost("a-0", "a-1", forceFrom="a-2"), agent_image="")
    assert planned(asked).rule != "recover"
    assert "set AGENT_IMAGE" in condition(asked, "Progressing")[1]
    made = planned(replace(marked(under_way("Forcing")), agent_image=""))
    assert (made.rule, made.steps) == ("recover", ())
    assert "set AGENT_IMAGE" in made.waiting


def test_it_waits_until_that_pod_answers_alone() -> None:
    made = planned(with_object(marked(under_way("Forcing")), "other_pods", one_off()))
    assert not made.steps
    assert made.waiting == "Rebuilding from a-2: making it the only member: a-2-recovery starts"


def test_what_keeps_that_pod_from_starting_is_told() -> None:
    failing = one_off()
    failing["status"] = pod("a-2", state=terminated('{"level":"fatal","msg":"crc mismatch","error":"x"}'))["status"]
    failing["status"]["conditions"] = []
    waiting = planned(with_object(marked(under_way("Forcing")), "other_pods", failing)).waiting
    assert "a-2-recovery: its log is corrupt" in waiting
    assert "another member can be named" in waiting


def test_when_it_answers_that_is_written_down_and_the_file_goes() -> None:
    step = the_step(with_object(marked(under_way("Forcing")), "other_pods", one_off(ready=True)))
    assert record_of(step.manifest)["state"] == "Bumping"
    assert set(step.manifest["data"]) == {"a-2.yaml"}


def test_the_statefulset_runs_nobody_until_that_pod_is_gone() -> None:
    observed = with_object(under_way("Rebuilt"), "other_pods", one_off(ready=True))
    step = the_step(observed)
    assert (step.kind, step.name, step.uid) == ("Pod", "a-2-recovery", "uid-Pod-a-2-recovery")
    going = one_off(ready=True, deletionTimestamp="2026-11-21T11:59:00Z")
    made = planned(with_object(observed, "other_pods", going))
    assert (made.rule, made.steps) == ("recover", ())
    assert told(observed).summary == "Rebuilding from a-2"


def test_then_the_statefulset_runs_again() -> None:
    stopped = under_way("Forcing").objects.stateful_sets["a"]
    made = planned(with_object(under_way("Rebuilt"), "stateful_sets", stopped))
    (step,) = made.steps
    assert isinstance(step, Apply)
    assert (step.manifest["kind"], step.manifest["spec"]["replicas"]) == ("StatefulSet", 3)


def test_it_is_used_up_for_that_loss() -> None:
    observed = under_way("Rebuilt", pods=("a-2",))
    assert planned(observed).rule != "recover"
    assert not refusal(judged(observed))
    found = told(observed).recovery
    assert found is not None
    assert (found.force_from, found.state, found.revision) == ("a-2", "Rebuilt", 50)


def test_a_member_that_does_not_come_up_after_a_rebuild_is_another_loss() -> None:
    observed = under_way("Rebuilt")
    late = with_object(
        observed, "pods", pod("a-2", created=f"{NOW - timedelta(minutes=2):%Y-%m-%dT%H:%M:%SZ}", ready=False)
    )
    assert (found := told(late).quorum_lost) is not None
    assert (found.since, found.ignored_force_from) == (NOW, "a-2")
    assert planned(late).rule != "recover"


def test_another_member_can_be_named_when_its_loss_is_accepted() -> None:
    observed = asking(marked(under_way("Forcing", claims=("a-1", "a-2"))), forceFrom="a-1")
    assert "cannot be asked any more" in refusal(judged(observed))
    accepted = asking(observed, forceFrom="a-1", acceptDataLoss=True)
    step = the_step(accepted)
    told = {"loss": SINCE, "member": "a-1", "state": "Stopping", "revision": 0, "alone": True}
    assert record_of(step.manifest).items() >= told.items()


def test_the_pod_of_another_members_rebuild_is_taken_away_first() -> None:
    foreign = one_off(name="a-1-recovery")
    observed = with_object(marked(under_way("Forcing")), "other_pods", foreign)
    step = the_step(observed)
    assert (step.kind, step.name) == ("Pod", "a-1-recovery")


def test_the_statefulsets_record_counts_when_the_config_map_is_gone() -> None:
    observed = without(marked(under_way("Forcing")), "config_maps")
    made = planned(observed)
    assert made.rule == "recover"
    assert all(isinstance(step, Apply) and step.manifest["kind"] == "ConfigMap" for step in made.steps)


def test_nothing_is_done_while_paused() -> None:
    observed = with_spec(lost("a-0", "a-1"), paused=True, recovery={"forceFrom": "a-2"})
    assert planned(observed).rule == "wait_when_paused"


def test_a_members_name_is_told_from_the_rebuilds_pod() -> None:
    assert NAMES.ordinal(NAMES.recovery_pod("a-2")) is None


def test_a_stray_edit_of_the_stopped_statefulset_is_put_back() -> None:
    def scale(manifest: Manifest) -> None:
        manifest["spec"]["replicas"] = 3

    step = the_step(edited(marked(under_way("Forcing")), "stateful_sets", "a", scale))
    assert (step.manifest["kind"], step.manifest["spec"]["replicas"]) == ("StatefulSet", 0)


def test_a_log_is_read_where_members_may_run() -> None:
    selector = {"kubernetes.io/arch": "amd64"}
    made = log_pod(blueprint(podTemplate={"spec": {"nodeSelector": selector}}), recovery("Stopping"), "a-1", "o:1")
    assert made["spec"]["nodeSelector"] == selector
    assert "affinity" not in made["spec"], "it need not keep apart from members"
