"""What `get` and `history` show of a value, and what they hide."""

import json
import time
from datetime import UTC, datetime
from typing import Any

import pytest
import yaml
from typer.testing import CliRunner

from etcd_operator.core.history.keys import KeyFilter
from etcd_operator.core.history.protocol import Write
from etcd_operator.core.keyspace.layout import KeyLayout
from etcd_operator.core.keyspace.selection import Selection
from kubectl_etcd import terminal
from kubectl_etcd.app import app
from kubectl_etcd.errors import CommandError
from kubectl_etcd.model.past.changes import Change, ChangeTracker
from kubectl_etcd.model.past.changes_view import entry_document, entry_view
from kubectl_etcd.model.past.listing import check_matches, values_view
from kubectl_etcd.model.past.values import LAST_APPLIED, Value
from kubectl_etcd.model.yaml_output import to_yaml
from support.past import stored_object

NOW = datetime(2030, 1, 1, tzinfo=UTC)
LAYOUT = KeyLayout((), [b"/registry/", b"/tenant/"])
ESCAPE = "\x1b]0;title\x07\x9b2J\N{RIGHT-TO-LEFT OVERRIDE}"


def put(key: str, value: bytes) -> Write:
    location = LAYOUT.locate(key.encode())
    return Write(key=key.encode(), value=value, revision=2, version=2, location=location, time=NOW, is_time_exact=True)


def changes(key: str, *values: bytes, show_secrets: bool = False, show_all: bool = False) -> list[Change]:
    tracker = ChangeTracker(show_secrets=show_secrets, show_all=show_all)
    return [entry for value in values for entry in tracker.add(put(key, value)) if isinstance(entry, Change)]


def printed(entries: list[Change]) -> str:
    """Return the output in all formats."""
    forms = ((terminal.render(entry_view(entry)), entry_document(entry)) for entry in entries)
    return "\n".join(f"{text}\n{to_yaml(document)}\n{json.dumps(document)}" for text, document in forms)


def secret(password: str) -> bytes:
    data = {"password": password, "user": "dXNlcg=="}
    copy = json.dumps({"data": data})
    return stored_object(
        "Secret", data=data, metadata={"annotations": {LAST_APPLIED: copy, "encoded": f"H4s{password}"}}
    )


@pytest.mark.parametrize("show_all", [False, True])
def test_history_of_a_secret_shows_which_value_changed_but_no_value(show_all: bool) -> None:
    entries = changes("/registry/secrets/shop/a", secret("b2xk"), secret("bmV3"), show_all=show_all)
    assert [line for line in entries[1].diff if line[1:].startswith("  password")] == [
        "-  password: '*** (before)'",
        "+  password: '*** (after)'",
    ]
    assert not any(value in printed(entries) for value in ("b2xk", "bmV3", "dXNlcg"))


def test_secret_is_shown_on_request() -> None:
    assert "b2xk" in printed(changes("/registry/secrets/shop/a", secret("b2xk"), show_secrets=True))


@pytest.mark.parametrize("key", ["/registry/secrets/shop/a", "/unknown/secrets/shop/a"])
@pytest.mark.parametrize(
    ("value", "problem"), [(b"k8s\0damaged password", "damaged"), (b"k8s:enc:aescbc:v1:key1:password", "key1")]
)
def test_unreadable_object_is_explained_and_not_printed(key: str, value: bytes, problem: str) -> None:
    output = printed(changes(key, value)) + terminal.render(values_view([Value.of(put(key, value))]))
    assert (problem in output, "password" in output) == (True, False)


def test_update_of_only_the_status_is_hidden_unless_requested() -> None:
    values = [stored_object("Pod", status={"phase": phase}) for phase in ("Pending", "Running")]
    assert len(changes("/registry/pods/shop/a", *values)) == 1
    assert len(changes("/registry/pods/shop/a", *values, show_all=True)) == 2


def test_change_from_zero_to_false_is_listed() -> None:
    assert len(changes("/registry/pods/shop/a", stored_object("Pod", spec=0), stored_object("Pod", spec=False))) == 2


@pytest.mark.parametrize("start", ["\tindented\n" * 500, "1" * 300_000], ids=["tabs", "one line of digits"])
def test_change_at_the_end_of_a_long_text_is_visible(start: str) -> None:
    values = (stored_object("ConfigMap", data={"file": start + end}) for end in ("old", "new"))
    removed, added = (line for line in changes("/registry/configmaps/shop/a", *values)[1].diff if line[0] in "+-")
    assert ("old" in removed, "new" in added) == (True, True)


def test_diff_keeps_letters_that_are_not_ascii() -> None:
    (change,) = changes("/registry/configmaps/shop/a", stored_object("ConfigMap", data={"text": "grüße"}))
    assert "+  text: grüße" in change.diff


def test_field_manager_is_the_one_with_a_new_entry() -> None:
    helm = {"manager": "helm", "operation": "Update", "time": "2030-01-01T00:00:00Z", "fieldsV1": {"f:spec": {}}}
    scale = {"manager": "kubectl", "operation": "Update", "subresource": "scale"}
    before = stored_object("Deployment", spec=1, metadata={"managedFields": [helm]})
    after = stored_object("Deployment", spec=2, metadata={"managedFields": [scale, helm | {"fieldsV1": {}}]})
    entries = changes("/registry/deployments/shop/a", before, after)
    assert [entry.manager for entry in entries] == ["helm", "kubectl"]
    assert "managedFields" not in printed(entries)


@pytest.mark.parametrize(
    ("key", "value"),
    [
        (f"/app/{ESCAPE}", ESCAPE.encode() + b"\xff"),
        (
            f"/registry/example.com/widgets/{ESCAPE}/{ESCAPE}",
            stored_object(ESCAPE, spec={ESCAPE: f"a\n{ESCAPE}"}, metadata={"managedFields": [{"manager": ESCAPE}]}),
        ),
    ],
)
def test_escape_sequences_do_not_reach_the_terminal(key: str, value: bytes) -> None:
    output = printed(changes(key, value)) + terminal.render(values_view([Value.of(put(key, value))]))
    assert output.replace("\n", "").isprintable()


@pytest.mark.parametrize("part", [None, 7, "text", [[]], {"annotations": 7, "managedFields": [7], "uid": [{}]}])
def test_object_with_parts_of_the_wrong_type_is_printed(part: Any) -> None:
    value = json.dumps({"apiVersion": "v1", "kind": "Secret", "metadata": part, "data": part}).encode()
    assert printed(changes("/registry/secrets/shop/a", secret("b2xk"), value, secret("b2xk")))


def test_small_change_in_a_large_value_is_shown_and_a_large_one_is_not_compared() -> None:
    lines = [str(number).encode() for number in range(100_000)]
    edited = [*lines[:50_000], b"new", *lines[50_000:]]
    started = time.process_time()
    _, small, large = changes("/app/a", *map(b"\n".join, (lines, edited, lines[::-1])))
    assert small.diff == (" 49997", " 49998", " 49999", "+new", " 50000", " 50001", " 50002")
    assert "would have to be compared" in large.diff[0]
    assert time.process_time() - started < 10


@pytest.mark.parametrize("text", ["y", "N", "1e3", "0o17", "08", "1_0.5e-3", "on"])
def test_string_that_kubectl_would_read_as_another_type_is_quoted(text: str) -> None:
    assert to_yaml({"a": text}) in (f'a: "{text}"', f"a: '{text}'")


@pytest.mark.parametrize("text", ["a\nb", "a\nb\n", "a\n\n", " a\n\tb \n", "\n"])
def test_text_of_several_lines_is_read_back_unchanged(text: str) -> None:
    assert yaml.safe_load(to_yaml({"a": text}) + "\n") == {"a": text}


@pytest.mark.parametrize(
    ("keys", "message"),
    [
        ([], "There is no deploy/web"),
        (["/registry/deployments/a/web", "/registry/deployments/b/web"], "Choose with --kube-namespace"),
        (["/registry/deployments/a/web", "/tenant/deployments/a/web"], "Pass --prefix"),
    ],
)
def test_get_refuses_a_missing_or_ambiguous_object(keys: list[str], message: str) -> None:
    with pytest.raises(CommandError, match=message):
        check_matches(Selection(objects=("deploy/web",)), [put(key, b"") for key in keys])


@pytest.mark.parametrize(
    ("selection", "expected"),
    [
        (Selection(namespaces=("shop",)), ["namespaces/shop", "pods/shop/web", "deployments/shop/web"]),
        (Selection(resources=("po",)), ["pods/shop/web", "pods/shopping/web"]),
        (Selection(objects=("pod/web", "node/web"), namespaces=("shop",)), ["pods/shop/web", "minions/web"]),
        (Selection(prefix="/registry/pods/shop"), ["pods/shop/web"]),
    ],
)
def test_selection_matches_only_its_keys(selection: Selection, expected: list[str]) -> None:
    paths = ["namespaces/shop", "pods/shop/web", "pods/shopping/web", "deployments/shop/web", "minions/web"]
    keys = KeyFilter(selection, ["/registry/"])
    assert [path for path in paths if keys.selects(f"/registry/{path}".encode())] == expected


@pytest.mark.parametrize(
    ("command", "message"),
    [
        ("get deployment/web", "Specify the name of the EtcdCluster first"),
        ("get sample", "Name objects"),
        ("get sample deployment web pod/a", "Write an object as deployment/web"),
        ("get sample /app/key", "a key in --prefix"),
        ("snapshot sample a.db --local --store s.yaml", "omit the name of the EtcdCluster (sample)"),
        ("history --local", "--local requires --store"),
        ("history sample --since yesterday", "--since must be"),
        ("history --from-file a.db", "no times to draw"),
        ("get pods --from-file a.db --at 14:05", "A snapshot file has no times"),
        ("get pods --local --store s.yaml --identity-secret key", "Pass --identity-file"),
        ("get sample pods --identity-file key.txt --identity-secret key", "either --identity-file or"),
        ("snapshot sample", "the file to write"),
        ("snapshot sample a.db --latest --member sample-0", "--member cannot be combined"),
        ("backups --local --store s.yaml --delete a", "excludes NAME, --delete"),
        ("-n a get pods --from-file a.db --kube-namespace b", "Specify either -n or --kube-namespace"),
        ("--namespace= get pods --from-file a.db", "-n is empty"),
        ("get sample pods --kube-namespace=", "--kube-namespace is empty"),
        ("undelete sample namespace/a --prefix=", "--prefix is empty"),
        ("history sample --prefix=", "--prefix is empty"),
        ("-n a snapshot --from-file a.db b.db", "--namespace has no effect"),
        ("-n a backups --local --store s.yaml", "--namespace has no effect"),
        ("-n a usage --from-file a.db", "--namespace has no effect"),
        ("--context a get pods --local --store s.yaml", "--context has no effect"),
        ("--request-timeout 1s history pod/a --from-file a.db", "--request-timeout has no effect"),
        ("get pods --from-file a.db --latest", "--from-file cannot be combined"),
        ("get pods --from-file a.db --local", "--from-file cannot be combined"),
        ("history pod/a --from-file a.db --since 1h", "--since does not apply"),
        ("history sample --show-secrets", "require an object or --prefix"),
        ("history sample --show-all", "only counts writes"),
        ("history sample --until 5 --at 6", "either --until or --at"),
        ("get sample pods -A --kube-namespace a", "or --all-namespaces"),
        ("get sample pods -l a=b=c", "not a label selector"),
        ("diff sample", "Specify the first point"),
        ("diff sample --at 5 --to-file b.db", "--to-file requires --from-file"),
        ("revert sample --kube-namespace a", "Specify the point"),
        ("revert sample --at 5", "Select objects"),
        ("revert sample --at 5 --prefix /app", "use restore --prefix"),
        ("get sample secrets --show-secrets", "require --output"),
        ("get sample pods --show-managed-fields", "require --output"),
        ("snapshot sample a.db --allow-missing-checksum", "requires --from-file"),
        ("backups --yes", "--yes requires --delete"),
    ],
)
def test_contradictory_flags_are_refused(command: str, message: str) -> None:
    result = CliRunner().invoke(app, command.split())
    assert (result.exit_code, message in result.output) == (2, True), result.output
