"""Builds the spec of a function in a handler table, from its entry, declaration and docstring.

The function and its name decide between three cases:

    handler["set"] = handler["set"]      a built-in command, which has its spec already
    handler["put"] = handler["set"]      an *alias*, whose spec is a copy of that
    handler["set"] = [my_set, ...]       the program's own handler, under a new name or one of ours
"""

import inspect
from collections.abc import Callable
from dataclasses import replace
from typing import Final

from pyraft_fast._commands.acl.permissions import ADMIN, CommandPermissions
from pyraft_fast._commands.admission import Admission
from pyraft_fast._commands.blocking import Blocking
from pyraft_fast._commands.declarations import HandlerDeclaration, as_written, declared
from pyraft_fast._commands.documentation import Documentation, read_docstring
from pyraft_fast._commands.fingerprint import bare
from pyraft_fast._commands.noop import NoOp
from pyraft_fast._commands.spec import LOCAL, SPECS, UNDESCRIBED, CommandSpec
from pyraft_fast._commands.syntax import NO_KEYS, UNLIMITED, Keys, keys_of

type Function = Callable[..., object]
_PLACEHOLDERS_MAX: Final = 8  # in the syntax of a handler that states none


def spec_for(
    name: str, function: Function, kind: str, words_min: int, words_max: int
) -> CommandSpec:
    """The spec of a function that runs under this name."""
    ours = SPECS.get(name)
    if ours is not None and ours.function is bare(function):
        return _built_in_spec(ours, kind, words_min, words_max)
    if declared(function).built_in:
        return _alias_spec(name, function, kind, words_min, words_max)
    return _handler_spec(name, function, kind, words_min, words_max)


def _built_in_spec(ours: CommandSpec, kind: str, words_min: int, words_max: int) -> CommandSpec:
    """A program may have changed the flags or limits in the command's entry."""
    ours_max = UNLIMITED if ours.words_max == 1 else ours.words_max  # as its entry has it
    if (ours.kind, ours.words_min, ours_max) == (kind, words_min, words_max):
        return ours
    return replace(ours, kind=kind, words_min=words_min, words_max=words_max)


def _alias_spec(
    name: str, function: Function, kind: str, words_min: int, words_max: int
) -> CommandSpec:
    """A program may put decorators on a built-in function too, and they count for its aliases."""
    own = declared(function)
    ours = SPECS[own.built_in]
    return replace(
        ours,
        name=name,
        function=function,
        kind=kind,
        words_min=words_min,
        words_max=words_max,
        level=1,
        subcommands={},
        events=None,
        alias_of=ours.name,
        declaration=own,
        admission=replace(ours.admission, grows=own.grows and ours.admission.grows),
        no_op=replace(ours.no_op, answer=own.noop or ours.no_op.answer),
        blocking=Blocking(
            may_wait=own.may_wait or ours.blocking.may_wait,
            waits_if=ours.blocking.waits_if,
            give_back=own.give_back or ours.blocking.give_back,
        ),
    )


def _handler_spec(
    name: str, function: Function, kind: str, words_min: int, words_max: int
) -> CommandSpec:
    """A handler that replaces a built-in command inherits its documentation and permissions."""
    own, replaced = declared(function), SPECS.get(name, UNDESCRIBED)
    method = own.method
    is_new = replaced is UNDESCRIBED
    docs = _placeholder_docs(words_min, words_max) if is_new else replaced.docs
    docs, keys = _as_stated(name, function, docs, replaced.keys)
    if is_new:
        permissions = _new_permissions(own, kind, keys)
    else:
        # It stays in the command's categories, even if it is of another kind. It gets the scope of
        # any handler, so the filter for listed names does not apply.
        acl = " ".join(replaced.subjects())
        permissions = replace(replaced.permissions, acl=acl, lists_names=False)

    return CommandSpec(
        name,
        function,
        kind,
        words_min,
        words_max,
        keys=keys,
        subcommands=replaced.subcommands,
        source=own.source,
        level=method.level if method else 1,
        machine=method.machine if method else "",
        applied=method.applied if method else None,
        is_wrapper=method is None and bool(declared(inspect.unwrap(function)).built_in),
        declaration=own,
        docs=docs,
        permissions=permissions,
        admission=Admission(
            inline=replaced.admission.inline,
            is_internal=method.is_internal if method else False,
            grows=own.grows,
            prepare=method.prepare if method else None,
        ),
        no_op=NoOp(own.noop),
        blocking=Blocking(may_wait=own.may_wait, give_back=own.give_back),
    )


def _placeholder_docs(words_min: int, words_max: int) -> Documentation:
    count = min(words_min - 1, _PLACEHOLDERS_MAX)
    words = [f"argument{at + 1}" for at in range(count)]
    if words_max != words_min:
        words.append("[argument ...]")
    return Documentation(syntax=" ".join(words), summary="A handler of this program.")


def _as_stated(
    name: str, function: Function, docs: Documentation, keys: Keys
) -> tuple[Documentation, Keys]:
    """A handler's docstring overrules these defaults, and a typed signature overrules both."""
    syntax, summary = read_docstring(name, as_written(function))
    if syntax is None:
        syntax = docs.syntax
    else:
        keys = keys_of(syntax)
    if (adapter := declared(function).adapter) is not None:
        syntax = adapter.syntax
        if adapter.keys != NO_KEYS:
            keys = adapter.keys
    return replace(docs, syntax=syntax, summary=summary or docs.summary), keys


def _new_permissions(own: HandlerDeclaration, kind: str, keys: Keys) -> CommandPermissions:
    """A handler that names no keys may use any. A machine's key is its name."""
    if own.method is not None and own.method.is_repair:
        return CommandPermissions(acl=ADMIN)
    return CommandPermissions(
        acl="" if kind == LOCAL else kind, has_any_key=own.method is None and keys == NO_KEYS
    )
