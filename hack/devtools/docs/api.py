"""Renders one page for each CRD, with one section for each nested object."""

import re
from collections.abc import Iterator
from typing import Any

import yaml

from devtools.docs.markup import blocks, code, escape, paragraphs, table
from devtools.project import CRDS

Schema = dict[str, Any]

_CONSTRAINTS = {"default": "Default", "minimum": "Minimum", "maximum": "Maximum", "maxItems": "Maximum items"}


def render_pages() -> dict[str, str]:
    """Return the pages by the singular name of their kind."""
    crds = [yaml.safe_load(path.read_text())["spec"] for path in sorted(CRDS.glob("*.yaml"))]
    return {crd["names"]["singular"]: _render_page(crd) for crd in crds}


def _render_page(crd: Schema) -> str:
    (version,) = crd["versions"]
    schema = version["schema"]["openAPIV3Schema"]
    names = crd["names"]
    identity = [f"{crd['group']}/{version['name']}", names["plural"], ", ".join(names["shortNames"]), crd["scope"]]
    return blocks(
        f"# {names['kind']}",
        paragraphs(schema["description"]),
        table(["API version", "Resource", "Short name", "Scope"], [identity]),
        _list_rules(schema),
        *_render_sections("spec", schema["properties"]["spec"]),
        *_render_sections("status", _without_internal(schema["properties"]["status"])),
    )


def _without_internal(status: Schema) -> Schema:
    """Omit `status.internal`. Users may rely on every field in the reference."""
    return {**status, "properties": {name: field for name, field in status["properties"].items() if name != "internal"}}


def _render_sections(path: str, schema: Schema) -> Iterator[str]:
    element = _element(schema)
    fields = element["properties"]
    required = element.get("required", ())
    level = min(2 + path.count("."), 4)
    yield f"{'#' * level} {path}"
    yield paragraphs(schema.get("description", ""))
    # The default of most objects only repeats the defaults of their fields.
    default = schema.get("default")
    if isinstance(default, dict) and any(fields[name].get("default") != value for name, value in default.items()):
        yield f"**Default:** {code(default)}"
    rows = [_render_row(path, name, field, required=name in required) for name, field in fields.items()]
    yield table(["Field", "Description"], rows)
    yield _list_rules(schema)
    for name, field in fields.items():
        if "properties" in _element(field):
            yield from _render_sections(f"{path}.{name}", field)


def _render_row(path: str, name: str, field: Schema, *, required: bool) -> list[str]:
    note = f"<br><small>{_type_name(field)}{', **required**' if required else ''}</small>"
    description = field.get("description", "")
    if "properties" in _element(field):
        anchor = f"{path}{name}".replace(".", "").lower()
        return [f"[{code(name)}](#{anchor}){note}", escape(description.partition("\n\n")[0])]
    facts = [f"**{label}:** {code(field[key])}." for key, label in _CONSTRAINTS.items() if key in field]
    if values := _element(field).get("enum"):
        facts.append(f"**Values:** {', '.join(map(code, values))}.")
    if rules := _rule_messages(field):
        facts.append(f"**Validation:** {'; '.join(rules)}.")
    return [code(name) + note, f"{escape(description)}<br>{' '.join(facts)}"]


def _element(schema: Schema) -> Schema:
    """Return the schema of a list's items, or the schema itself if it is not a list."""
    element: Schema = schema.get("items", schema)
    return element


def _type_name(schema: Schema) -> str:
    if schema.get("x-kubernetes-int-or-string"):
        return "integer or string"
    if "items" in schema:
        return f"list of {_type_name(schema['items'])}"
    if "additionalProperties" in schema:
        return f"map of {_type_name(schema['additionalProperties'])}"
    return str(schema.get("type", "any"))


def _rule_messages(schema: Schema) -> list[str]:
    rules = [rule for source in (schema, _element(schema)) for rule in source.get("x-kubernetes-validations", ())]
    return list(dict.fromkeys(map(_summarize_rule, rules)))


def _summarize_rule(rule: Schema) -> str:
    """Return the requirement of a CEL rule, without the explanation that follows it."""
    requirement = escape(re.split(r"[:.] ", rule["message"])[0])
    field = rule.get("fieldPath", "").removeprefix(".")
    return f"{code(field)}: {requirement}" if field else requirement


def _list_rules(schema: Schema) -> str:
    items = "\n".join(f"    - {message}" for message in _rule_messages(schema))
    return blocks('??? info "Validation rules"', items) if items else ""
