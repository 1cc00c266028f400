"""Wraps commands so that keyspace events, clients' caches and eviction hear of them.

Each function returns the handler as it is unless its feature is in use (`_store.observers`).
"""

from functools import partial
from typing import Any

from pyraft_fast._base.event_classes import MISS
from pyraft_fast._commands.blocking import Wait
from pyraft_fast._commands.notifications.events import KeyDiff, Rule
from pyraft_fast._commands.spec import CommandSpec
from pyraft_fast._commands.syntax import NO_KEYS, ONE_KEY
from pyraft_fast._native._memory import UsageHandler
from pyraft_fast._output.loggers import get_logger
from pyraft_fast._store.observers import KeyObservers
from pyraft_fast._store.words import Handler, Words
from pyraft_fast.protocol.replies import NIL_ARRAY

logger = get_logger(__name__)


def observed_write(observers: KeyObservers, spec: CommandSpec, function: Handler) -> Handler:
    """Wrap the handler of a logged write for all active observers."""
    if spec.is_envelope:  # the command inside is observed instead
        return function
    function = with_uses(observers, spec, with_events(observers, spec, function))
    if not observers.is_tracked:
        return function

    changes_in_place = not (spec.is_built_in and spec.copies)
    if spec.is_built_in and spec.keys == ONE_KEY and spec.name != "move":
        function = observers.noting(function, changes_in_place)
    else:
        function = observers.noting_everywhere(
            function, changes_in_place, spec.grouping.keyspace == "swap"
        )
    return (
        partial(observers.tracking.run_script, function)
        if spec.permissions.runs_script
        else function
    )


def observed_read(observers: KeyObservers, spec: CommandSpec, function: Handler) -> Handler:
    """Wrap the handler of a read for all active observers."""
    return with_uses(observers, spec, _with_misses(observers, spec, function))


def with_uses(observers: KeyObservers, spec: CommandSpec, function: Handler) -> Handler:
    """Wrap a command so that eviction learns of the keys that it uses."""
    if observers.uses is None or not spec.permissions.is_use:
        return function
    is_known = spec.is_built_in or spec.keys != NO_KEYS
    keys = spec.keys if is_known else ONE_KEY  # a guess for a program's commands
    return UsageHandler(function, observers.uses, None if keys == ONE_KEY else keys.of)


def with_events(observers: KeyObservers, spec: CommandSpec, function: Handler) -> Handler:
    """Wrap a write so that it publishes its keyspace events."""
    rule: Rule | None = spec.events
    if rule is None or not observers.has_subscribers:
        return function
    publish = observers.events.publish

    def run(node: Any, words: Words) -> object:
        try:
            diff = KeyDiff(spec, node.store, words)
            diff.before = None if rule.before is None else rule.before(diff)
        except Exception:  # bad arguments: the handler reports them
            return function(node, words)
        reply = function(node, words)
        if isinstance(reply, Wait):
            return reply
        try:
            for kind, name, key, *other in rule.events(diff, None if reply is NIL_ARRAY else reply):
                publish(other[0] if other else node.store.number, kind, name, key)
        except Exception:
            logger.exception("cannot determine the events of command %r", spec.name)
        return reply

    return run


def _with_misses(observers: KeyObservers, spec: CommandSpec, function: Handler) -> Handler:
    """Wrap a read so that it publishes `keymiss` events."""
    events = observers.events
    if not (observers.has_subscribers and events.reports_misses and spec.is_built_in):
        return function
    keys_of = spec.keys.of

    def run(node: Any, words: Words) -> object:
        reply = function(node, words)
        for key in keys_of(words):
            if not node.store.has(key):
                events.publish(node.store.number, MISS, "keymiss", key)
        return reply

    return run
