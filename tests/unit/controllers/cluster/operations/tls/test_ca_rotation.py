"""Tests for the triggers, phases and status of CA rotation."""

from dataclasses import replace
from datetime import datetime, timedelta
from typing import Any

import pytest

from etcd_operator.api.cluster.access import ClientAccess
from etcd_operator.controllers.cluster.operations.common.steps import (
    Annotate,
    Apply,
    Delete,
    IssueCA,
    IssueLeaf,
    Outcome,
    Plan,
)
from etcd_operator.controllers.cluster.operations.tls.ca_rotation import (
    ROTATION_ORDER,
    ca_rotation_reason,
    describe_stalled_rotation,
)
from etcd_operator.controllers.cluster.resources.secrets import Side, named_client_leaf, secret
from etcd_operator.controllers.cluster.state.ca import Phase, StoredCA, is_successor, parse_stored_ca, trust_digest
from etcd_operator.controllers.cluster.state.observation import Observation
from etcd_operator.core.etcd.model import Handshake
from etcd_operator.core.kube import names as n
from etcd_operator.core.pki.inspection import split_bundle
from support.builders import (
    NOW,
    annotated,
    edited,
    leaf_secret,
    live,
    make_ca,
    make_state,
    no_response,
    observation,
    with_answer,
    with_object,
    with_pod,
    with_spec,
)
from support.manifests import secret_data
from support.plans import only_step, plan_for
from support.status import degraded_condition, progressing_condition, status_for
from unit.controllers.cluster.operations.tls.builders import (
    NEW_CA,
    PLAN,
    after_trust_phase,
    certificate_from,
    in_phase,
    with_ca,
    with_handshakes,
    with_phase_applied,
)

LATER = NOW + timedelta(days=9 * 365)


def with_rotation_request(side: Side, value: str = "now") -> Observation:
    observed = observation()
    metadata = observed.cluster.metadata.model_copy(
        update={"annotations": {f"externaletcd.io/rotate-{side}-ca": value}}
    )
    return replace(observed, cluster=observed.cluster.model_copy(update={"metadata": metadata}))


# --- the Secret -------------------------------------------------------------------------------------------------------


def test_each_phase_round_trips_through_secret() -> None:
    for phase in (Phase.TRUST, Phase.REISSUE, Phase.DROP):
        ca = in_phase("peer", phase)
        assert ca.phase is phase
        assert parse_stored_ca("peer", ca.data) == ca
    rest = in_phase("peer", Phase.DROP).advance_rotation()
    assert (rest.phase, rest.signer) == (Phase.IDLE, NEW_CA)
    assert set(rest.data) == {"tls.crt", "tls.key"}


def test_trust_bundle_is_unchanged_during_reissue() -> None:
    old, new = make_ca("peer").cert_pem, NEW_CA.cert_pem
    trusted = [in_phase("peer", phase).trust_bundle for phase in (Phase.TRUST, Phase.REISSUE, Phase.DROP)]
    assert trusted == [old + new, old + new, new]
    assert trust_digest(trusted[0]) == f"{trust_digest(old)}.{trust_digest(new)}"
    assert trust_digest(b"") == ""


def test_corrupt_next_ca_is_ignored() -> None:
    data = in_phase("peer", Phase.TRUST).data | {"next.key": b"x"}
    ca = parse_stored_ca("peer", data)
    assert ca is not None
    assert ca.phase is Phase.IDLE


def test_only_next_phase_is_a_successor() -> None:
    rest = {"tls.crt": make_ca("peer").cert_pem, "tls.key": make_ca("peer").key_pem}
    trust, reissue = in_phase("peer", Phase.TRUST).data, in_phase("peer", Phase.REISSUE).data
    assert is_successor(rest, trust)
    assert is_successor(trust, reissue)
    assert not is_successor(rest, reissue)
    assert not is_successor(rest, {})


# --- triggers ---------------------------------------------------------------------------------------------------------


@pytest.mark.parametrize("side", ROTATION_ORDER)
def test_a_request_begins_a_rotation_once(side: Side) -> None:
    (step,) = plan_for(with_rotation_request(side)).steps
    assert isinstance(step, IssueCA)
    assert (step.side, step.rotation) == (side, "now")
    assert step.current_ca == StoredCA(side=side, signer=make_ca(side))
    done = with_ca(with_rotation_request(side), StoredCA(side=side, signer=make_ca(side)))
    assert plan_for(done).rule == "steady_state"


@pytest.mark.parametrize("side", ROTATION_ORDER)
def test_rotation_is_due_a_year_before_ca_expires(side: Side) -> None:
    assert ca_rotation_reason(make_state(observation()), side) is None
    assert ca_rotation_reason(make_state(replace(observation(), at=LATER - timedelta(days=10))), side) is None
    assert "expires at" in (ca_rotation_reason(make_state(replace(observation(), at=LATER)), side) or "")
    sooner = with_spec(observation(), tls={"caRenewBefore": "1h"})
    assert ca_rotation_reason(make_state(replace(sooner, at=LATER)), side) is None


@pytest.mark.parametrize(
    ("disturbed", "expected_text"),
    [
        (lambda seen: with_answer(seen, "a-1", no_response()), "a-1"),
        (lambda seen: with_spec(seen, members=5), "a-3, a-4 will be added"),
        (lambda seen: with_spec(seen, options={"snapshotCount": 5}), "restart"),
        (lambda seen: with_spec(seen, paused=True), ""),
    ],
)
def test_rotation_starts_only_in_steady_state(disturbed: Any, expected_text: str) -> None:
    seen = disturbed(with_rotation_request("client"))
    assert not any(isinstance(step, IssueCA) for step in plan_for(seen).steps)
    assert expected_text in progressing_condition(make_state(seen), Outcome(plan=plan_for(seen))).message


# --- phases -----------------------------------------------------------------------------------------------------------


@pytest.mark.parametrize("side", ROTATION_ORDER)
def test_trust_phase_adds_new_ca_and_keeps_certificate(side: Side) -> None:
    (step,) = plan_for(with_ca(observation(), in_phase(side, Phase.TRUST))).steps
    assert isinstance(step, Apply)
    name = "a-peer" if side == "peer" else "a-server"
    data, before = secret_data(step.manifest), observation().objects.secrets[name].data
    assert step.manifest["metadata"]["name"] == name
    assert split_bundle(data["ca.crt"]) == (make_ca(side).cert_pem, NEW_CA.cert_pem)
    assert data["tls.crt"] == before["tls.crt"]


@pytest.mark.parametrize("side", ROTATION_ORDER)
def test_trust_phase_triggers_rolling_restart(side: Side) -> None:
    observed = with_phase_applied(observation(), in_phase(side, Phase.TRUST), restarted=False)
    (step,) = plan_for(observed).steps
    assert isinstance(step, Delete)
    assert step.name == "a-1"
    message = progressing_condition(make_state(observed), Outcome(plan=plan_for(observed))).message
    assert f"Rotating the {side} CA. 0 of 3 members have restarted to trust the new CA" in message
    result = status_for(make_state(observed), Outcome(plan=plan_for(observed)))
    assert (result.phase, result.message) == ("Updating", message)


@pytest.mark.parametrize("side", ROTATION_ORDER)
def test_reissue_starts_after_all_members_accept_new_ca(side: Side) -> None:
    observed = after_trust_phase(side)
    for unproved in (observed, with_handshakes(observed, side, side, members=2)):
        assert not plan_for(unproved).steps
    (step,) = plan_for(with_handshakes(observed, side, side)).steps
    assert isinstance(step, Apply)
    assert secret_data(step.manifest) == in_phase(side, Phase.REISSUE).data
    assert step.manifest["metadata"]["annotations"][f"externaletcd.io/rotate-{side}-ca"] == "now"


def with_client(observed: Observation, of: StoredCA, *, issued_at: datetime, trusted: bytes = b"") -> Observation:
    """Add a `spec.clients` entry with its Secret. `trusted` overrides the CA bundle of the current phase."""
    request = named_client_leaf(PLAN, ClientAccess(name="web"))
    data = {**secret_data(leaf_secret(PLAN, request)), "ca.crt": trusted or of.trust_bundle}
    manifest = secret(PLAN, request.secret, data, issued_at=issued_at.isoformat())
    return with_object(with_spec(observed, clients=[{"name": "web"}]), "secrets", live(manifest))


def test_named_clients_get_new_bundle_and_grace_period() -> None:
    of, observed = in_phase("client", Phase.TRUST), with_handshakes(after_trust_phase("client"), "client", "client")
    outdated = with_client(observed, of, issued_at=NOW, trusted=make_ca("client").cert_pem)
    assert (plan_for(outdated).rule, only_step(outdated).manifest["metadata"]["name"]) == (
        "sync_client_secrets",
        "a-client-web",
    )
    assert secret_data(only_step(outdated).manifest)["ca.crt"] == of.trust_bundle
    late = with_client(observed, of, issued_at=observed.at - timedelta(minutes=1))
    assert not plan_for(late).steps
    assert "Clients have until" in plan_for(late).waiting
    assert plan_for(with_client(observed, of, issued_at=NOW)).rule == "rotate_cas"


@pytest.mark.parametrize("value", [None, "yesterday", "2026-01-01T00:00:00"])
@pytest.mark.parametrize("name", ["a-client", "a-client-web"])
def test_invalid_issue_time_restarts_the_grace_period_once(name: str, value: str | None) -> None:
    observed = with_handshakes(after_trust_phase("client"), "client", "client")
    observed = with_client(observed, in_phase("client", Phase.TRUST), issued_at=NOW)
    observed = annotated(observed, "secrets", name, issued_at=value)
    observed = with_object(observed, "secrets", live(only_step(observed).manifest))
    assert not plan_for(observed).steps
    assert plan_for(replace(observed, at=observed.at + timedelta(minutes=6))).rule == "rotate_cas"


def test_issue_time_without_time_zone_is_repaired_on_a_mounted_secret() -> None:
    observed = annotated(observation(), "secrets", "a-server", issued_at="2026-01-01T00:00:00")
    repaired = only_step(observed).manifest["metadata"]["annotations"][n.ISSUED_AT]
    assert datetime.fromisoformat(repaired) == observed.at


def test_grace_period_applies_only_to_client_ca() -> None:
    early = with_handshakes(replace(after_trust_phase("client"), at=NOW + timedelta(minutes=4)), "client", "client")
    assert not plan_for(early).steps
    assert "Clients have until 12:05:00 UTC" in plan_for(early).waiting
    assert plan_for(with_handshakes(replace(after_trust_phase("peer"), at=NOW), "peer", "peer")).steps


def test_client_ca_rotation_waits_for_bound_api_servers() -> None:
    observed = with_handshakes(replace(after_trust_phase("client"), at=NOW + timedelta(minutes=6)), "client", "client")
    assert plan_for(observed).steps
    held_up = plan_for(replace(observed, outdated_bindings=("tenant/hosted",)))
    assert not held_up.steps
    assert "ApiServerBinding tenant/hosted" in held_up.waiting
    peers = with_handshakes(replace(after_trust_phase("peer"), at=NOW), "peer", "peer")
    assert plan_for(replace(peers, outdated_bindings=("tenant/hosted",))).steps


def test_bindings_are_reported_as_the_cause_only_after_the_members_have_restarted() -> None:
    late = replace(after_trust_phase("client"), at=NOW + timedelta(hours=1), outdated_bindings=("tenant/hosted",))
    assert describe_stalled_rotation(make_state(with_handshakes(late, "client", "client")))
    assert describe_stalled_rotation(make_state(with_handshakes(late, "client", "client", members=2))) is None


def test_message_names_a_limited_number_of_bindings() -> None:
    observed = with_handshakes(after_trust_phase("client"), "client", "client")
    bindings = tuple(f"tenant/{number}" for number in range(1000))
    assert "tenant/9 and 990 more" in plan_for(replace(observed, outdated_bindings=bindings)).waiting


def test_member_that_rejects_new_ca_restarts_again() -> None:
    observed = with_handshakes(after_trust_phase("peer"), "peer", "peer")
    observed = replace(
        observed, handshakes={**observed.handshakes, ("peer", "a-2"): Handshake(certificate=b"", accepted=False)}
    )
    (step,) = plan_for(observed).steps
    assert isinstance(step, Delete)
    assert step.name == "a-2"


@pytest.mark.parametrize("side", ROTATION_ORDER)
def test_old_ca_is_dropped_after_all_members_serve_new_certificates(side: Side) -> None:
    observed = with_phase_applied(after_trust_phase(side), in_phase(side, Phase.REISSUE))
    assert not plan_for(with_handshakes(observed, side, side)).steps
    stale = Handshake(certificate=certificate_from(side), accepted=True)
    mixed = {**with_handshakes(observed, side, "new").handshakes, (side, "a-1"): stale}
    assert (
        "2 of 3 members present a certificate from the new CA. Waiting for a-1"
        in plan_for(replace(observed, handshakes=mixed)).waiting
    )
    (step,) = plan_for(with_handshakes(observed, side, "new")).steps
    assert isinstance(step, Apply)
    assert secret_data(step.manifest) == in_phase(side, Phase.DROP).data


def test_reissue_phase_issues_certificates_immediately() -> None:
    (step,) = plan_for(with_ca(after_trust_phase("peer"), in_phase("peer", Phase.REISSUE))).steps
    assert isinstance(step, IssueLeaf)
    assert step.ca == NEW_CA
    assert "new peer CA" in step.reason


def test_pods_older_than_certificate_are_refreshed_twice() -> None:
    observed = edited(
        observation(),
        "secrets",
        "a-server",
        lambda manifest: manifest["metadata"]["annotations"].update({n.ISSUED_AT: NOW.isoformat()}),
    )
    observed = with_pod(observed, "a-2", created=(NOW + timedelta(seconds=1)).isoformat())
    for later in (0, 11):
        observed = replace(observed, at=NOW + timedelta(seconds=later))
        touched = plan_for(observed)
        assert touched.rule == "refresh_certificates"
        result = [item for item in touched.steps if isinstance(item, Annotate)]
        assert [item.name for item in result] == ["a-0", "a-1"]
        observed = apply_annotations(apply_annotations(observed, result[0]), result[1])
        assert plan_for(observed).rule == "steady_state"


def apply_annotations(observed: Observation, step: Annotate) -> Observation:
    """Apply the step's annotations to its pod."""
    return edited(
        observed, "pods", step.name, lambda pod: pod["metadata"]["annotations"].update(dict(step.annotations))
    )


# --- status -----------------------------------------------------------------------------------------------------------


def test_expiring_ca_is_reported_with_rotation_blocker() -> None:
    soon = replace(observation(), at=LATER + timedelta(days=200))
    assert (
        degraded_condition(make_state(with_answer(soon, "a-1", no_response())), Outcome(plan=Plan())).reason
        == "CertificateExpiring"
    )
    message = degraded_condition(make_state(with_answer(soon, "a-1", no_response())), Outcome(plan=Plan())).message
    assert "The peer CA expires at" in message
    assert "a-1" in message
