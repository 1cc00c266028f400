"""Wraps handlers so that they see and change only the keys of slots that this group serves."""

from __future__ import annotations

from functools import partial
from typing import Any, Final

from pyraft_fast._commands.data.once import NAME as ONCE
from pyraft_fast._commands.data.once import WRAPPED_AT
from pyraft_fast._commands.spec import CommandSpec, Source, not_in_groups
from pyraft_fast._commands.state.store import Context, Store
from pyraft_fast._commands.state.watches import WATCH
from pyraft_fast._commands.words import Handler, Reply, Words
from pyraft_fast._native._routing import RoutedHandler, keys_in, slot_of
from pyraft_fast._server.sharding import keys
from pyraft_fast._server.sharding.entries import apply_entry
from pyraft_fast._server.sharding.moves import Moves
from pyraft_fast._server.sharding.router import Router
from pyraft_fast._server.sharding.shared import CHANGES, FUNCTION
from pyraft_fast._server.sharding.state import ENTRY
from pyraft_fast.errors import CommandError, TryAgain


def slot_checked(router: Router, spec: CommandSpec, run: Handler, writes: bool) -> Handler:
    """Return what runs in place of `run`, which is the command's handler or stands in for it."""
    if router.state is None:
        return run
    if bypasses_slots(spec):
        return _refuse_handler
    name = spec.name
    if name == FUNCTION:
        return _refuse_unshared
    if spec.keyspace in _BY_KEYSPACE:
        return partial(_BY_KEYSPACE[spec.keyspace], router, run)

    def checked(context: Context, words: Words) -> object:
        error = keys.unsupported(spec, words)
        if error is not None:
            raise error
        router.check(router.slot(name, words))
        return router.run_write(name, run, context, words) if writes else run(context, words)

    def once(context: Context, words: Words) -> object:
        wrapped = words[WRAPPED_AT:]
        inner = router.route(str(wrapped[0]).lower()) if wrapped else None
        return (run if inner is not None and inner.is_served(wrapped) else checked)(context, words)

    route = router.route(name)
    if route is None:
        return checked if spec.group_refusal is not_in_groups else run
    if spec.runs_script:
        return partial(router.run_script, name, run)
    if name == ONCE:
        return once
    if spec.group_refusal or spec.is_blocking:
        return checked
    return RoutedHandler(route, run, checked).run


def slot_checked_entry(router: Router, name: str, handler: Handler | None) -> Handler | None:
    """Like `slot_checked`, for an entry of the system's own."""
    if name == ENTRY:
        return partial(apply_entry, router)
    if router.state is None or handler is None:
        return handler
    if name in CHANGES:
        return _refuse_unshared
    if name == WATCH:
        return partial(_watch, router, handler)
    return handler


def bypasses_slots(spec: CommandSpec) -> bool:
    """Whether it is a program's handler, or a built-in one under another name."""
    return spec.source is Source.HANDLER or bool(spec.alias_of)


def _refuse_handler(context: Context, words: Words) -> None:
    raise CommandError(
        f"handler '{words[0]}' cannot run in a cluster of several groups, because its keys are "
        "not known; use a typed machine or a script"
    )


def _refuse_unshared(context: Context, words: Words) -> None:
    raise TryAgain("the cluster has just been divided into groups; send the command again")


def _watch(router: Router, run: Handler, context: Context, words: Words) -> object:
    for key in words[2]:
        router.check(slot_of(key))
    return run(context, words)


def _evict(router: Router, run: Handler, context: Context, words: Words) -> object:
    words = [*words[:2], *filter(router.serves, words[2:])]
    return router.run_write("raft.evict", run, context, words)


def _flush(router: Router, run: Handler, context: Context, words: Words) -> object:
    Moves(router.store, router.joined).interrupt()
    router.save(router.joined)
    return run(context, words)


def _visible(router: Router, found: list[Any]) -> list[object]:
    state = router.joined
    return keys_in(found, state.owned.flags) if state.hidden else found


def _keys(router: Router, run: Handler, context: Context, words: Words) -> Reply:
    return _visible(router, run(context, words))


def _scan(router: Router, run: Handler, context: Context, words: Words) -> Reply:
    cursor, found = run(context, words)
    return [cursor, _visible(router, found)]


def _dbsize(router: Router, run: Handler, context: Context, words: Words) -> object:
    count, hidden = run(context, words), router.joined.hidden
    if not hidden:
        return count
    store: Store = context.store
    found = keys_in(dict.keys(store.data), hidden.flags)
    return count - (sum(map(store.is_live, found)) if store.has_due else len(found))


def _randomkey(router: Router, run: Handler, context: Context, words: Words) -> object:
    for _ in range(100):
        key = run(context, words)
        if key is None or _visible(router, [key]):
            return key
    return next(iter(_visible(router, context.store.live_keys())), None)


_BY_KEYSPACE: Final = {
    "evict": _evict, "flush": _flush,
    "count": _dbsize, "list": _keys, "sample": _randomkey, "page": _scan,
}  # fmt: skip
