"""Tests for the triggers, phases and status of CA rotation."""

from dataclasses import replace
from datetime import datetime, timedelta
from functools import lru_cache
from typing import Any

import pytest

from etcd_operator.controllers.cluster.plan.common.steps import (
    Annotate,
    Apply,
    Delete,
    IssueAuthority,
    IssueLeaf,
    Outcome,
    Plan,
)
from etcd_operator.controllers.cluster.plan.tls.ca_rotation import ORDER, due
from etcd_operator.controllers.cluster.resources.secrets import (
    LeafRequest,
    Side,
    authority_name,
    client_endpoints,
    client_leaf,
    named_client_leaf,
    peer_leaf,
    secret,
    server_leaf,
)
from etcd_operator.controllers.cluster.resources.stateful_set import stateful_set
from etcd_operator.controllers.cluster.state.ca import HeldAuthority, Phase, held, is_successor, trust_digest
from etcd_operator.controllers.cluster.state.observation import Observation
from etcd_operator.controllers.cluster.status.degraded import degraded
from etcd_operator.controllers.cluster.status.progressing import progressing
from etcd_operator.controllers.cluster.status.summary import summary
from etcd_operator.core.etcd.model import Handshake
from etcd_operator.core.kube import names as n
from etcd_operator.core.kube.compare import with_hash
from etcd_operator.core.kube.views import secret_data
from etcd_operator.core.pki import Leaf, issue, new_authority, split_bundle
from support.builders import (
    NOW,
    authority,
    blueprint,
    edited,
    judged,
    leaf_secret,
    live,
    observation,
    silent,
    with_answer,
    with_authorities,
    with_object,
    with_pod,
    with_spec,
)
from support.plans import planned, the_step

PLAN = blueprint()
NEW = new_authority("new", NOW)
LATER = NOW + timedelta(days=9 * 365)


def asked(side: Side, value: str = "now") -> Observation:
    observed = observation()
    metadata = observed.cluster.metadata.model_copy(update={"annotations": {f"externaletcd.io/rotate-{side}": value}})
    return replace(observed, cluster=observed.cluster.model_copy(update={"metadata": metadata}))


def with_authority(observed: Observation, of: HeldAuthority) -> Observation:
    """Store this CA in its Secret, annotated with the current rotation request."""
    rotation = {f"externaletcd.io/rotate-{of.side}": "now"}
    return with_object(
        observed,
        "secrets",
        live(secret(PLAN, authority_name(PLAN, of.side), of.data, issued_at=NOW.isoformat(), rotation=rotation)),
    )


def in_phase(side: Side, phase: Phase) -> HeldAuthority:
    ca = HeldAuthority(side=side, signer=authority(side)).beside(NEW)
    for _ in range([Phase.TRUST, Phase.REISSUE, Phase.DROP].index(phase)):
        ca = ca.advanced()
    return ca


@lru_cache
def shown_by(of: str) -> bytes:
    signer = NEW if of == "new" else authority(of)
    lifetime = timedelta(days=1)
    return issue(signer, common_name="x", now=NOW, lifetime=lifetime, server=True, client=True).cert_pem


def shaking(observed: Observation, side: Side, of: str, *, accepted: bool = True, members: int = 3) -> Observation:
    shook = Handshake(certificate=shown_by(of), accepted=accepted)
    return replace(observed, handshakes={(side, f"a-{ordinal}"): shook for ordinal in range(members)})


def following(observed: Observation, of: HeldAuthority, *, restarted: bool = True) -> Observation:
    """Update the Secrets, the template and, if `restarted`, the pods to match the CA's phase."""
    signer = "new" if of.signer == NEW else of.side
    mounted = with_authorities(PLAN)
    digest = trust_digest(of.trusted)
    desired = (
        replace(mounted, peer_authority=digest) if of.side == "peer" else replace(mounted, client_authority=digest)
    )
    for request in [peer_leaf(PLAN)] if of.side == "peer" else [server_leaf(PLAN), client_leaf(PLAN)]:
        data = secret_data(leaf_secret(PLAN, request))
        if signer == "new":
            data |= {"tls.crt": _leaf(request).cert_pem, "tls.key": _leaf(request).key_pem}
        issued_at = NOW if request == client_leaf(PLAN) else NOW - timedelta(days=1)
        manifest = secret(PLAN, request.secret, {**data, "ca.crt": of.trusted}, issued_at=issued_at.isoformat())
        observed = with_object(observed, "secrets", live(manifest))
    observed = with_object(observed, "stateful_sets", live(with_hash(stateful_set(desired))))
    for pod in observed.objects.pods if restarted else ():
        observed = edited(
            observed,
            "pods",
            pod,
            lambda manifest: manifest["metadata"]["annotations"].update(desired.authority_annotations),
        )
    return with_authority(observed, of)


@lru_cache
def _leaf(request: LeafRequest) -> Leaf:
    return issue(
        NEW,
        common_name=request.common_name,
        now=NOW,
        lifetime=timedelta(days=90),
        dns_names=request.dns_names,
        ip_addresses=request.ip_addresses,
        server=request.server,
        client=True,
    )


# --- the Secret -------------------------------------------------------------------------------------------------------


def test_each_phase_round_trips_through_secret() -> None:
    for phase in (Phase.TRUST, Phase.REISSUE, Phase.DROP):
        ca = in_phase("peer", phase)
        assert ca.phase is phase
        assert held("peer", ca.data) == ca
    rest = in_phase("peer", Phase.DROP).advanced()
    assert (rest.phase, rest.signer) == (Phase.REST, NEW)
    assert set(rest.data) == {"tls.crt", "tls.key"}


def test_trust_bundle_is_unchanged_during_reissue() -> None:
    old, new = authority("peer").cert_pem, NEW.cert_pem
    trusted = [in_phase("peer", phase).trusted for phase in (Phase.TRUST, Phase.REISSUE, Phase.DROP)]
    assert trusted == [old + new, old + new, new]
    assert trust_digest(trusted[0]) == f"{trust_digest(old)}.{trust_digest(new)}"
    assert trust_digest(b"") == ""


def test_corrupt_next_ca_is_ignored() -> None:
    data = in_phase("peer", Phase.TRUST).data | {"next.key": b"x"}
    ca = held("peer", data)
    assert ca is not None
    assert ca.phase is Phase.REST


def test_only_next_phase_is_a_successor() -> None:
    rest = {"tls.crt": authority("peer").cert_pem, "tls.key": authority("peer").key_pem}
    trust, reissue = in_phase("peer", Phase.TRUST).data, in_phase("peer", Phase.REISSUE).data
    assert is_successor(rest, trust)
    assert is_successor(trust, reissue)
    assert not is_successor(rest, reissue)
    assert not is_successor(rest, {})


# --- triggers ---------------------------------------------------------------------------------------------------------


@pytest.mark.parametrize("side", ORDER)
def test_a_request_begins_a_rotation_once(side: Side) -> None:
    (step,) = planned(asked(side)).steps
    assert isinstance(step, IssueAuthority)
    assert (step.side, step.rotation) == (side, "now")
    assert step.beside == HeldAuthority(side=side, signer=authority(side))
    done = with_authority(asked(side), HeldAuthority(side=side, signer=authority(side)))
    assert planned(done).rule == "at_rest"


@pytest.mark.parametrize("side", ORDER)
def test_rotation_is_due_a_year_before_ca_expires(side: Side) -> None:
    assert due(judged(observation()), side) == ""
    assert due(judged(replace(observation(), at=LATER - timedelta(days=10))), side) == ""
    assert "expires at" in due(judged(replace(observation(), at=LATER)), side)
    sooner = with_spec(observation(), tls={"authorityRenewBefore": "1h"})
    assert due(judged(replace(sooner, at=LATER)), side) == ""


@pytest.mark.parametrize(
    ("disturbed", "told"),
    [
        (lambda seen: with_answer(seen, "a-1", silent()), "a-1"),
        (lambda seen: with_spec(seen, members=5), "a-3 is to be added"),
        (lambda seen: with_spec(seen, options={"snapshotCount": 5}), "restart"),
        (lambda seen: with_spec(seen, paused=True), ""),
    ],
)
def test_rotation_starts_only_in_steady_state(disturbed: Any, told: str) -> None:
    seen = disturbed(asked("client"))
    assert not any(isinstance(step, IssueAuthority) for step in planned(seen).steps)
    assert told in progressing(judged(seen), Outcome(plan=planned(seen))).message


# --- phases -----------------------------------------------------------------------------------------------------------


@pytest.mark.parametrize("side", ORDER)
def test_trust_phase_adds_new_ca_and_keeps_certificate(side: Side) -> None:
    (step,) = planned(with_authority(observation(), in_phase(side, Phase.TRUST))).steps
    assert isinstance(step, Apply)
    name = "a-peer" if side == "peer" else "a-server"
    data, before = secret_data(step.manifest), secret_data(observation().objects.secrets[name])
    assert step.manifest["metadata"]["name"] == name
    assert split_bundle(data["ca.crt"]) == (authority(side).cert_pem, NEW.cert_pem)
    assert data["tls.crt"] == before["tls.crt"]


@pytest.mark.parametrize("side", ORDER)
def test_trust_phase_triggers_rolling_restart(side: Side) -> None:
    observed = following(observation(), in_phase(side, Phase.TRUST), restarted=False)
    (step,) = planned(observed).steps
    assert isinstance(step, Delete)
    assert step.name == "a-1"
    message = progressing(judged(observed), Outcome(plan=planned(observed))).message
    assert f"Rotating the {side} authority: 0 of 3 restarted to trust the new one" in message
    result = summary(judged(observed), Outcome(plan=planned(observed)))
    assert result.startswith(f"Available; rotating the {side} authority: 0 of 3 restarted to trust the new")


@lru_cache
def all_trust(side: Side) -> Observation:
    """Build the trust phase after the rolling restart and the client grace period."""
    return replace(following(observation(), in_phase(side, Phase.TRUST)), at=NOW + timedelta(minutes=6))


@pytest.mark.parametrize("side", ORDER)
def test_reissue_starts_after_all_members_accept_new_ca(side: Side) -> None:
    observed = all_trust(side)
    for unproved in (observed, shaking(observed, side, side, members=2)):
        assert not planned(unproved).steps
    (step,) = planned(shaking(observed, side, side)).steps
    assert isinstance(step, Apply)
    assert secret_data(step.manifest) == in_phase(side, Phase.REISSUE).data
    assert step.manifest["metadata"]["annotations"][f"externaletcd.io/rotate-{side}"] == "now"


def with_client(observed: Observation, of: HeldAuthority, *, issued_at: datetime, trusted: bytes = b"") -> Observation:
    """Add a `spec.clients` entry with its Secret. `trusted` overrides the CA bundle of the current phase."""
    request = named_client_leaf(PLAN, "web")
    endpoints = {"endpoints": client_endpoints(PLAN).encode(), "ca.crt": trusted or of.trusted}
    manifest = secret(
        PLAN, request.secret, {**secret_data(leaf_secret(PLAN, request)), **endpoints}, issued_at=issued_at.isoformat()
    )
    return with_object(with_spec(observed, clients=[{"name": "web"}]), "secrets", live(manifest))


def test_named_clients_get_new_bundle_and_grace_period() -> None:
    of, observed = in_phase("client", Phase.TRUST), shaking(all_trust("client"), "client", "client")
    outdated = with_client(observed, of, issued_at=NOW, trusted=authority("client").cert_pem)
    assert (planned(outdated).rule, the_step(outdated).manifest["metadata"]["name"]) == (
        "keep_client_secrets",
        "a-client-web",
    )
    assert secret_data(the_step(outdated).manifest)["ca.crt"] == of.trusted
    late = with_client(observed, of, issued_at=observed.at - timedelta(minutes=1))
    assert not planned(late).steps
    assert "clients have until" in planned(late).waiting
    assert planned(with_client(observed, of, issued_at=NOW)).rule == "rotate_authorities"


def test_grace_period_applies_only_to_client_ca() -> None:
    early = shaking(replace(all_trust("client"), at=NOW + timedelta(minutes=4)), "client", "client")
    assert not planned(early).steps
    assert "clients have until 12:05:00 UTC" in planned(early).waiting
    assert planned(shaking(replace(all_trust("peer"), at=NOW), "peer", "peer")).steps


def test_client_ca_rotation_waits_for_bound_api_servers() -> None:
    observed = shaking(replace(all_trust("client"), at=NOW + timedelta(minutes=6)), "client", "client")
    assert planned(observed).steps
    held_up = planned(replace(observed, api_servers_behind=("tenant/hosted",)))
    assert not held_up.steps
    assert "ApiServerBinding tenant/hosted" in held_up.waiting
    peers = shaking(replace(all_trust("peer"), at=NOW), "peer", "peer")
    assert planned(replace(peers, api_servers_behind=("tenant/hosted",))).steps


def test_member_that_rejects_new_ca_restarts_again() -> None:
    observed = shaking(all_trust("peer"), "peer", "peer")
    observed = replace(
        observed, handshakes={**observed.handshakes, ("peer", "a-2"): Handshake(certificate=b"", accepted=False)}
    )
    (step,) = planned(observed).steps
    assert isinstance(step, Delete)
    assert step.name == "a-2"


@pytest.mark.parametrize("side", ORDER)
def test_old_ca_is_dropped_after_all_members_serve_new_certificates(side: Side) -> None:
    observed = following(all_trust(side), in_phase(side, Phase.REISSUE))
    assert not planned(shaking(observed, side, side)).steps
    stale = Handshake(certificate=shown_by(side), accepted=True)
    mixed = {**shaking(observed, side, "new").handshakes, (side, "a-1"): stale}
    assert (
        "2 of 3 members show a certificate of it, not yet a-1" in planned(replace(observed, handshakes=mixed)).waiting
    )
    (step,) = planned(shaking(observed, side, "new")).steps
    assert isinstance(step, Apply)
    assert secret_data(step.manifest) == in_phase(side, Phase.DROP).data


def test_reissue_phase_issues_certificates_immediately() -> None:
    (step,) = planned(with_authority(all_trust("peer"), in_phase("peer", Phase.REISSUE))).steps
    assert isinstance(step, IssueLeaf)
    assert step.authority == NEW
    assert "new peer authority" in step.reason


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
        touched = planned(observed)
        assert touched.rule == "refresh_certificates"
        result = [item for item in touched.steps if isinstance(item, Annotate)]
        assert [item.name for item in result] == ["a-0", "a-1"]
        observed = noted(noted(observed, result[0]), result[1])
        assert planned(observed).rule == "at_rest"


def noted(observed: Observation, step: Annotate) -> Observation:
    """Apply the step's annotations to its pod."""
    return edited(
        observed, "pods", step.name, lambda pod: pod["metadata"]["annotations"].update(dict(step.annotations))
    )


# --- status -----------------------------------------------------------------------------------------------------------


def test_expiring_ca_is_reported_with_rotation_blocker() -> None:
    soon = replace(observation(), at=LATER + timedelta(days=200))
    assert degraded(judged(with_answer(soon, "a-1", silent())), Outcome(plan=Plan())).reason == "CertificateExpires"
    message = degraded(judged(with_answer(soon, "a-1", silent())), Outcome(plan=Plan())).message
    assert "the peer authority expires at" in message
    assert "a-1" in message
