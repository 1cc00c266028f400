"""Wraps handlers so that they see and change only the keys of slots that this group serves."""

from functools import partial
from typing import Any, Final

from pyraft_fast._commands.data.keys import readable
from pyraft_fast._commands.envelope import ONCE, inner_command, session_of
from pyraft_fast._commands.groups import not_in_groups
from pyraft_fast._commands.handlers.key_layouts import (
    agreed_layout,
    is_data_handler,
    keys_at,
    layout_of,
)
from pyraft_fast._commands.signed_names import unsigned
from pyraft_fast._commands.spec import WRITE, CommandSpec
from pyraft_fast._commands.variants import Variant
from pyraft_fast._native._routing import NO_SLOT, RoutedHandler, keys_in, slot_of
from pyraft_fast._server.groups import keys
from pyraft_fast._server.groups.entries import apply_entry
from pyraft_fast._server.groups.moves import Moves
from pyraft_fast._server.groups.router import LEAVING, Router
from pyraft_fast._server.groups.shared import CHANGES, FUNCTION
from pyraft_fast._server.groups.state import ENTRY
from pyraft_fast._store.agreement import HandlerVersion, KeyLayout, key_of
from pyraft_fast._store.rules import GROUPED_HANDLERS
from pyraft_fast._store.store import Context, Store
from pyraft_fast._store.watches import WATCH
from pyraft_fast._store.words import Handler, Reply, Words
from pyraft_fast.errors import CommandError, TryAgain


def slot_checked(router: Router, spec: CommandSpec, run: Handler, writes: bool) -> Handler:
    """Return what runs in place of `run`, which is the command's handler or stands in for it."""
    if router.state is None:
        return run
    if is_data_handler(spec):
        return _checked_handler(router, spec, run)
    name = spec.name
    if name == FUNCTION:
        return _refuse_unshared
    if spec.grouping.keyspace in _BY_KEYSPACE:
        return partial(_BY_KEYSPACE[spec.grouping.keyspace], router, run)

    def checked(context: Context, words: Words) -> object:
        error = keys.unsupported(spec, words)
        if error is not None:
            raise error
        router.check(router.slot(name, words))
        return router.run_write(name, run, context, words) if writes else run(context, words)

    def once(context: Context, words: Words) -> object:
        wrapped = inner_command(words)
        inner_name = unsigned(wrapped[0]).lower() if wrapped else ""
        store = router.store
        if inner_name in store.agreement.commands and store.level >= GROUPED_HANDLERS:
            _check_handler_once(router, inner_name, words)
            return run(context, words)
        inner = router.route(inner_name)
        return (run if inner is not None and inner.is_served(wrapped) else checked)(context, words)

    route = router.route(name)
    if route is None:
        return checked if spec.grouping.refusal is not_in_groups else run
    if spec.permissions.runs_script:
        return partial(router.run_script, name, run)
    if name == ONCE:
        return once
    if spec.grouping.refusal or spec.is_blocking:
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


def confined_for_calls(router: Router, variant: Variant, worker: int) -> Variant:
    """With several groups, make the functions of a program's handler stay in its slot."""
    spec = variant.spec
    if router.state is None or not is_data_handler(spec):
        return variant
    layout = agreed_layout(router.store.agreement, key_of(worker, spec.name))
    return _confined(router, variant, layout or layout_of(spec))  # the agreement may be on its way


def confined_for_log(router: Router, variant: Variant, worker: int) -> Variant:
    """Like `confined_for_calls`, but by replicated state alone."""
    if router.state is None or variant.spec.is_built_in:
        return variant
    variant = variant.treated_as(kind=WRITE)
    layout = agreed_layout(router.store.agreement, key_of(worker, variant.spec.name))
    return _confined(router, variant, layout) if is_data_handler(variant.spec) else variant


def _confined(router: Router, variant: Variant, layout: KeyLayout) -> Variant:
    """The guard goes inside all other wrappers, since those also remove expired keys."""
    variant = variant.treated_as(keys=keys_at(layout))
    route = router.route_of(variant.spec)
    if route is None:
        return variant
    return variant._replace(
        function=partial(router.run_handler, route, variant.spec.write, variant.function),
        noop=variant.noop and partial(router.run_handler, route, False, variant.noop),
    )


def _checked_handler(router: Router, spec: CommandSpec, run: Handler) -> Handler:
    route = router.route_of(spec)

    def checked(context: Context, words: Words) -> object:
        if router.runs_handler:  # it stays in the slot of the handler that has called it
            return run(context, words)
        if route is None:
            raise keys.no_keys(spec.name)
        slot = route.slot(words)
        if slot == NO_SLOT:
            raise CommandError(f"with several groups, a call of {spec.name!r} must name a key")
        router.check(slot)
        return run(context, words)

    return checked if route is None else RoutedHandler(route, run, checked).run


def _check_handler_once(router: Router, name: str, words: Words) -> None:
    """Only the group that serves a write's slot knows whether RAFT.ONCE has run it before."""
    if not isinstance(router.store.agreement.commands[name], HandlerVersion):
        raise TryAgain(f"'{name}' can be used when all nodes run the same program")
    slot = router.slot_of_write(inner_command(words))
    router.check(slot)
    if router.touched is not None and slot != NO_SLOT and router.table[slot] == LEAVING:
        router.touched.sessions[session_of(words)] = None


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
    return next(iter(_visible(router, readable(context, context.store.live_keys()))), None)


_BY_KEYSPACE: Final = {
    "evict": _evict, "flush": _flush,
    "count": _dbsize, "list": _keys, "sample": _randomkey, "page": _scan,
}  # fmt: skip
