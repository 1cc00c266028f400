"""Inspects the methods that are marked `@write` or `@read`, and describes each as a `Method`.

A call travels as a list of words. So each parameter needs a fixed position, and a type by which its
word is parsed.
"""

import inspect
from collections.abc import Callable
from itertools import pairwise
from typing import Any

from msgspec import UNSET

from pyraft_fast._runtime.signatures import signature_of
from pyraft_fast.errors import ConfigError
from pyraft_fast.machines._classes.compatibility import (
    MethodsOf,
    declared_since,
    skipped_by_inheritance,
    without_renumbered_versions,
)
from pyraft_fast.machines._classes.machine import Command, Machine
from pyraft_fast.machines._classes.method import Method, Parameter
from pyraft_fast.machines._classes.mistakes import check_synchronous
from pyraft_fast.machines._classes.type_hints import (
    hint_with_stored,
    hints_of,
    unsent_default,
    without_marker,
)
from pyraft_fast.machines._values.arguments import WordReader, intake_of
from pyraft_fast.machines._values.stored import split
from pyraft_fast.machines._values.value_type import ValueType


def describe_commands(machine_class: type[Machine], methods_of: MethodsOf) -> dict[str, Method]:
    """Describe all commands of a class, by attribute. Raises ConfigError."""
    methods = {
        name: describe_command(machine_class, name, value, methods_of)
        for name, value in inspect.getmembers(
            machine_class, lambda value: isinstance(value, Command)
        )
    }
    if not methods:
        raise ConfigError(
            f"{machine_class.__name__} has no commands: mark methods with @write and @read"
        )
    for name, other in pairwise(sorted(methods, key=str.lower)):
        # An alias such as `ADD = add` is allowed, since both names run the same function.
        if name.lower() == other.lower() and methods[name].function is not methods[other].function:
            raise ConfigError(
                f"{machine_class.__name__} has {name} and {other}, but commands ignore case"
            )
    return methods


def describe_command(
    machine_class: type[Machine],
    attribute: str,
    command: Command[Any, Any, Any],
    methods_of: MethodsOf,
) -> Method:
    """Describe one command of a class. Raises ConfigError."""
    name = f"{machine_class.machine_name}.{attribute.lower()}"
    function = command.method
    check_synchronous(function, name)

    reader = _SignatureReader(machine_class, attribute, function, name)
    parameters, variadic = reader.parameters()
    answer = reader.answer_value_type()

    version = machine_class.machine_version or 1
    # `since` promises that callers of the versions from there to ours can be served. That does not
    # hold for a version that an inherited command has bypassed, or that numbers its enums
    # differently. Both kinds end up in the method's `skipped`.
    since = declared_since(machine_class, attribute, command)
    if type(since) is not int or not 1 <= since <= version:
        raise ConfigError(f"{name}: since must be a version from 1 to {version}, not {since!r}")

    method = Method(
        name=name,
        function=function,
        is_write=command.is_write,
        waits=command.waits,
        grows=command.grows,
        parameters=parameters,
        more=variadic,
        answer=answer,
        signature=reader.caller_signature(),
        since=since,
        keywords=reader.keyword_only_names(),
        is_internal=command.is_internal,
        skipped=skipped_by_inheritance(machine_class, attribute, methods_of),
        is_idle=command.is_idle,
    )
    if since < version:
        return without_renumbered_versions(machine_class, attribute, method, methods_of)
    return method


class _SignatureReader:
    """Reads the signature of one command. Errors call it by `name`, such as "orders.add"."""

    def __init__(
        self, machine_class: type[Machine], attribute: str, function: Callable[..., Any], name: str
    ) -> None:
        self._member = machine_class, attribute  # which fills in a generic base's variables
        self._function = function
        self._name = name
        self._scope = function, machine_class  # where to look up quoted names
        self._signature = signature_of(function)
        self._without_self = [*self._signature.parameters.values()][1:]
        self._bare = hints_of(function, name)
        self._annotated = hints_of(function, name, has_extras=True)

    def parameters(self) -> tuple[tuple[Parameter, ...], Parameter | None]:
        """Return the named parameters, and `*args` if there is one. Raises ConfigError."""
        named = []
        variadic = None
        for declared in self._without_self:
            parameter = self._parameter(declared)
            if declared.kind is declared.VAR_KEYWORD or variadic is not None:
                raise ConfigError(
                    f"{self._name}: {declared.name} has no fixed position among the words of a "
                    "command: take a list or a dict in place of *args and **kwargs"
                )
            if declared.kind is declared.VAR_POSITIONAL:
                variadic = parameter
            else:
                named.append(parameter)
        return tuple(named), variadic

    def _parameter(self, declared: inspect.Parameter) -> Parameter:
        name = declared.name
        if name not in self._bare:
            raise ConfigError(f"{self._name}: annotate the type of {name!r}, as in {name}: str")

        where = f"{self._name}: {name}"
        annotated = self._annotated[name]
        unmarked, stored = split(annotated)
        if stored is not None and stored.missing is UNSET:  # the builder refuses `missing`
            annotated = unmarked
        marker = unsent_default(declared.default)
        form = ValueType(
            without_marker(self._bare[name], marker),
            where,
            without_marker(annotated, marker),
            is_argument=True,
            scope=self._scope,
            member=self._member,
            unsent_default=marker,
        )
        return Parameter(
            name=name,
            form=form,
            intake=intake_of(form, where),
            reader=WordReader(form, where),
            is_needed=declared.default is declared.empty,
            former_name=None if stored is None else stored.name,
        )

    def answer_value_type(self) -> ValueType:
        """Return the form of the answers, which is that of Any if they have no annotation."""
        hint = hint_with_stored(self._function, "return", self._bare.get("return", Any), self._name)
        return ValueType(hint, f"{self._name}, its answer", scope=self._scope, member=self._member)

    def caller_signature(self) -> inspect.Signature:
        """Return the signature without `self`, and with types in place of quoted annotations."""
        parameters = [
            parameter.replace(annotation=self._annotated[parameter.name])
            for parameter in self._without_self
        ]
        returned = self._annotated.get("return", self._signature.return_annotation)
        return self._signature.replace(parameters=parameters, return_annotation=returned)

    def keyword_only_names(self) -> tuple[str, ...]:
        return tuple(
            name
            for name, parameter in self._signature.parameters.items()
            if parameter.kind is parameter.KEYWORD_ONLY
        )
