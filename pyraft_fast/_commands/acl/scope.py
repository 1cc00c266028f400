"""A user's rules inside one command, for the keys and channels that its words do not name.

A handler may use any key, and SCAN finds any. So a restricted user's command is signed with its
*scope* (`signed_names`), which is in force while it runs:

- The gate checks the keys of the commands that a handler calls, and `KeyGuard` its `node.data`.
- Commands that list names leave out those that the scope does not have.

The scope joins the patterns of all sets of rules that allow the command. The signature has the
patterns themselves, so that every node and every replay decides alike. Rules for commands and
channels do not apply inside a handler, since its author has chosen what it calls.
"""

from collections.abc import Callable
from functools import partial
from typing import Any, Protocol

from pyraft_fast._commands.acl.permissions import BOTH, CHANGES, READS
from pyraft_fast._commands.acl.user import KEY, Denial, Rules, User, key_text, knows_all
from pyraft_fast._commands.acl.users import users_of
from pyraft_fast._commands.blocking import Wait
from pyraft_fast._commands.declarations import Source
from pyraft_fast._commands.gate import Gate
from pyraft_fast._commands.signed_names import with_signature, without_signature
from pyraft_fast._commands.spec import CommandSpec
from pyraft_fast._commands.variants import Variant
from pyraft_fast._store.store import Store
from pyraft_fast._store.words import Handler, Words
from pyraft_fast.errors import NoPerm


class ScopeHost(Protocol):
    """The parts of a node that keep a command in its scope."""

    @property
    def store(self) -> Store: ...

    @property
    def command_gate(self) -> Gate: ...


def needs_scope(spec: CommandSpec) -> bool:
    """Whether a command or subcommand may use or list names that its words do not have."""
    return spec.permissions.lists_names or spec.source is Source.HANDLER


def scope_signature(user: User, spec: CommandSpec, words: Words) -> str:
    """The signature for a call that `needs_scope`, or "" if the user's rules leave nothing out."""
    sets = user.sets_for(spec, words)
    if spec.permissions.lists_names and spec.docs.group == "pubsub":
        if any(rules.channels is None for rules in sets):
            return ""
        return " ".join([user.name, *(rules.shown_channels() for rules in sets)])
    if spec.permissions.lists_names and "info" in (
        spec.name,
        spec.alias_of,
    ):  # its details may quote any value
        return "" if user.may_see_all_data else user.name
    access = READS if spec.permissions.lists_names or not (spec.write or spec.local) else BOTH
    if any(rules.may_use_all(access) for rules in sets):
        return ""
    return " ".join([user.name, *(rules.shown_keys() for rules in sets)])


class Scope:
    """The rules in a signature. `on_denied` gets the user's name and each refusal."""

    def __init__(self, signature: str, on_denied: Callable[[str, Denial], None]) -> None:
        self.signature = signature
        self._user, *patterns = signature.split(" ")
        self._on_denied = on_denied
        self._rules = Rules()
        for pattern in filter(None, patterns):
            self._rules.change(pattern, knows_all)
        self._fits = {access: self._rules.fits_for(access) for access in ("", READS, CHANGES, BOTH)}

    def allows(self, key: object, access: str) -> bool:
        """Whether a key permits this access. With "", any permission will do."""
        tests = self._fits[access]
        if tests is None:
            return True
        name = key if type(key) is str else key_text(key)
        for fits in tests:  # noqa: SIM110  # `any` would take twice as long for each key
            if fits(name):
                return True
        return False

    def may_read(self, key: object) -> bool:
        return self.allows(key, READS)

    def may_hear(self, channel: str) -> bool:
        return self._rules.may_subscribe(channel, False)

    def check(self, key: object, access: str) -> None:
        """Raise NoPerm unless a key permits this access."""
        if self.allows(key, access):
            return
        name = key_text(key)
        if self.allows(key, READS):
            raise self._refusal(name, f"may only read the key {name!r:.100}")
        raise self._refusal(name, f"has no permissions to access the key {name!r:.100}")

    def check_fetch(self, key: object) -> None:
        """Raise NoPerm unless a write handler may get the stored list or dict at a key."""
        if not self.allows(key, CHANGES):
            name = key_text(key)
            raise self._refusal(
                name,
                f"may only read the key {name!r:.100}, so a write handler cannot fetch its value "
                "from node.data: read it with node.call",
            )

    def refusal_of_walk(self) -> NoPerm:
        """The error for a handler that walks, counts or clears all of `node.data`."""
        return self._refusal(
            "*",
            "may use only some keys, so a handler cannot walk, count or clear node.data: list "
            "them with node.call('keys', '*')",
        )

    def denial(self, spec: CommandSpec, words: Words) -> NoPerm | None:
        """The error for a command that a handler calls, or None if its keys are allowed."""
        spec = spec.chosen_by(words)
        is_handler = spec.source is Source.HANDLER  # the guard sees how it uses its keys
        if not is_handler and self._reaches_other_keys(spec, words):
            return self.refusal_of(spec.name)
        try:
            for key, access in spec.keys_in(words):
                self.check(key, "" if is_handler else access)
        except NoPerm as error:
            return error
        return None

    def _reaches_other_keys(self, spec: CommandSpec, words: Words) -> bool:
        if spec.permissions.has_any_key or spec.grouping.keyspace in ("flush", "swap"):
            return True
        option = spec.permissions.pattern_option and spec.permissions.pattern_option(words)
        return bool(option) and not self._rules.may_use_all(READS)

    def refusal_of(self, command: str) -> NoPerm:
        """The error for a command whose keys cannot be checked."""
        return self._refusal(
            "*", f"may use only some keys, and this call of {command!r} could use any"
        )

    def _refusal(self, key: str, text: str) -> NoPerm:
        self._on_denied(self._user, Denial(KEY, 0, key))
        return NoPerm(f"User {self._user} {text}")


def run_in_scope(
    host: ScopeHost, scope: Scope, is_handler: bool, function: Handler, node: Any, words: Words
) -> object:
    """Run a command's function with a scope in force.

    Only a handler's use of the data is guarded. Other commands declare their keys, which the caller
    must have checked.
    """
    gate, guard = host.command_gate, host.store.tracker.guard
    outer = gate.swap_scope(scope)
    guarded = guard.swap_scope(scope if is_handler else None)
    try:
        return function(node, words)
    finally:
        guard.swap_scope(guarded)
        gate.swap_scope(outer)


def run_checked(
    host: ScopeHost, scope: Scope, spec: CommandSpec, function: Handler, node: Any, words: Words
) -> object:
    """Like `run_in_scope`, for a command that has not passed the gate in this scope."""
    error = scope.denial(spec, words)
    if error is not None:
        raise error
    return run_in_scope(host, scope, spec.source is Source.HANDLER, function, node, words)


def scoped(host: ScopeHost, variant: Variant, signature: str) -> Variant:
    """The variant for a signed name. Its functions get the words that the client has sent."""
    spec = variant.spec
    scope = Scope(signature, users_of(host.store).denied_to_handler)

    def run(function: Handler, node: Any, words: Words) -> object:
        result = run_checked(host, scope, spec, function, node, without_signature(words))
        if type(result) is Wait and result.words is not None:  # its next attempt is signed too
            result.words = with_signature(result.words, signature)
        return result

    return variant._replace(
        function=partial(run, variant.function),
        noop=variant.noop and partial(run, variant.noop),
        is_signed=True,
    )
