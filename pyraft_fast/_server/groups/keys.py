"""Which words of a command decide its slot, and which commands do not fit into one slot."""

from functools import partial

from pyraft_fast._commands.envelope import ONCE, inner_command, inner_name
from pyraft_fast._commands.spec import SPECS, UNDESCRIBED, CommandSpec
from pyraft_fast._commands.syntax import NO_KEYS, Keys
from pyraft_fast._native._routing import Route
from pyraft_fast._store.words import Words
from pyraft_fast.errors import CommandError


def has_keys(name: str) -> bool:
    """Whether calls of a command may have a slot."""
    spec = SPECS.get(name, UNDESCRIBED)
    specs = (spec, *spec.subcommands.values())
    return name == ONCE or (spec.grouping.has_slot and any(spec.keys != NO_KEYS for spec in specs))


def make_route(name: str, table: bytearray) -> Route:
    """Make the route of a command that has keys."""
    keys = SPECS[name].keys
    if SPECS[name].permissions.find_keys or keys.count_at or not keys.step:
        is_one_run = not keys.first and keys.count_step == 1
        return Route(table, partial(keys_of, name), keys.count_at if is_one_run else 0)
    return Route(table, (keys.first, keys.last, keys.step))


def make_handler_route(keys: Keys, table: bytearray) -> Route:
    """Make the route of a program's handler."""
    if keys.count_at:
        return Route(table, partial(_counted_keys, keys))
    return Route(table, (keys.first, keys.last, keys.step))


def _counted_keys(keys: Keys, words: Words) -> list[object]:
    try:
        return keys.of(words)
    except CommandError, IndexError:
        return []


def no_keys(name: str) -> CommandError:
    """The error for a handler that does not say which words are keys."""
    return CommandError(
        f"handler {name!r} cannot run in a cluster of several groups, because its keys are not "
        f'known: give a parameter the type raft.Key, or begin its docstring like "{name.upper()} '
        'key: what it does"'
    )


def keys_of(name: str, words: Words) -> list[object]:
    """The keys of a call. A malformed call has none, and its handler will refuse it."""
    spec = SPECS[name]
    try:
        if name == ONCE:
            inner = str(inner_name(words)).lower()
            return keys_of(inner, inner_command(words)) if inner != ONCE and has_keys(inner) else []
        if spec.permissions.find_keys is not None:
            return [key for key, _ in spec.permissions.find_keys(words)]
        return (spec.chosen_by(words) if spec.keys == NO_KEYS else spec).keys.of(words)
    except CommandError, IndexError:
        return []


def unsupported(spec: CommandSpec, words: Words) -> CommandError | None:
    """The error for a call that cannot work with several groups."""
    reason = spec.grouping.refusal and spec.grouping.refusal(words)
    return CommandError(reason) if reason else None
