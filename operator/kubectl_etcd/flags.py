"""Extends Typer: refuses flags that a command would otherwise ignore, and groups flags."""

import inspect
from collections.abc import Callable, Container, Sequence
from dataclasses import is_dataclass
from functools import wraps
from typing import Any

from typer import BadParameter, Context
from typer.core import TyperCommand, TyperOption

#: In Kubernetes, the empty StorageClass is a value of its own. So is the empty key in etcdctl's arguments.
_MAY_BE_EMPTY = ("storage_class", "arguments")


class StrictCommand(TyperCommand):
    """Refuses empty values and a second --prefix.

    An unset shell variable must not widen a selection, or turn a named backup into the latest one.
    """

    # The context is Click's, which recent versions of Typer keep in a private package.
    def parse_args(self, ctx: Any, args: list[str]) -> list[str]:
        *_, given = self.make_parser(ctx).parse_args(list(args))
        # As in kubectl, the last value of a flag wins. But the other flags of a selection accumulate.
        if [option.name for option in given].count("prefix") > 1:
            raise BadParameter("--prefix takes one value. Run the command once for each prefix.", ctx)
        return super().parse_args(ctx, args)

    def invoke(self, ctx: Any) -> Any:
        for option in self.params:
            value = ctx.params[option.name]
            values = value if isinstance(value, list | tuple) else [value]
            if "" in values and option.name not in _MAY_BE_EMPTY:
                subject = option.opts[0] if isinstance(option, TyperOption) else "An argument"
                raise BadParameter(f"{subject} is empty. Give it a value, or omit it.", ctx)
        return super().invoke(ctx)


def refuse_global_flags(ctx: Context, *, allowed: Container[str] = ()) -> None:
    """Call this if the command does not use Kubernetes. Raises `BadParameter`."""
    root = ctx.find_root()
    for option in root.command.params:
        source = root.get_parameter_source(option.name or "")
        if source and source.name == "COMMANDLINE" and option.opts[0] not in allowed:
            raise BadParameter(f"{option.opts[0]} has no effect, because this command does not use Kubernetes.")


def object_namespaces(ctx: Context, kube_namespaces: Sequence[str], *, has_cluster: bool) -> Sequence[str]:
    """Return the namespaces of the objects to read. Without a cluster, -n selects one. Raises `BadParameter`."""
    if has_cluster:
        return kube_namespaces
    namespace = ctx.obj.namespace
    if namespace is None:
        return kube_namespaces
    if not namespace:
        raise BadParameter("-n is empty. Give it a value, or omit it.")
    if set(kube_namespaces) - {namespace}:
        raise BadParameter("Without a cluster, -n also selects the objects. Specify either -n or --kube-namespace.")
    return [namespace]


def with_flag_groups(command: Callable[..., None]) -> Callable[..., None]:
    """Replace each parameter whose type is a dataclass by its fields, because Typer has no groups of flags."""
    own = inspect.signature(command).parameters.values()
    groups: dict[str, Any] = {item.name: item.annotation for item in own if is_dataclass(item.annotation)}

    @wraps(command)
    def run(**values: Any) -> None:
        built = {name: kind(**{key: values.pop(key) for key in kind.__annotations__}) for name, kind in groups.items()}
        command(**values, **built)

    expanded = (
        inspect.signature(item.annotation).parameters.values() if item.name in groups else [item] for item in own
    )
    parameters = [item.replace(kind=item.KEYWORD_ONLY) for part in expanded for item in part]
    run.__dict__["__signature__"] = inspect.Signature(parameters)
    run.__annotations__ = {item.name: item.annotation for item in parameters}
    return run
