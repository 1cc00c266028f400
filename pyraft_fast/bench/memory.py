"""Memory per key for several kinds of value, compared with Redis."""

from __future__ import annotations

import contextlib
import time
from collections.abc import Callable, Iterable, Iterator, Sequence
from itertools import chain, islice
from typing import Final, NamedTuple

from pyraft_fast.bench.measure import available_bytes, memory_bytes
from pyraft_fast.bench.model import Fact
from pyraft_fast.bench.peers import Server
from pyraft_fast.bench.replies import Client, encode
from pyraft_fast.bench.runner import Runner

MEMBERS: Final = 5
COMMANDS_AT_ONCE: Final = 500
CONNECT_SECONDS: Final = 60
SETTLE_SECONDS: Final = 6.0  # time for a node to drop its in-memory log
BYTES_MAX: Final = 2000  # free memory required per key
TEXT: Final = "x" * 1020 + "\U0001f600"  # 1 KB, and one character that is not ASCII

Commands = Iterable[tuple[str | bytes, ...]]


class Form(NamedTuple):
    """A kind of value, with the commands that create a given number of keys or elements."""

    title: str
    commands: Callable[[int], Commands]
    share: float = 1.0  # fraction of the requested number of keys


def _one_each(
    *words: str, extra: Callable[[int], Sequence[str]] = lambda _: ()
) -> Callable[[int], Commands]:
    """Repeat a command once per key, inserting the key after the command's name."""

    def commands(keys: int) -> Commands:
        return ((words[0], f"key:{at:012d}", *words[1:], *extra(at)) for at in range(keys))

    return commands


def _members(at: int) -> list[str]:
    return [f"value:{at + place}" for place in range(MEMBERS)]


FORMS: Final = (
    Form("a string of 64 bytes", _one_each("SET", "x" * 64)),
    Form(
        "a sorted set of 5 members",
        _one_each("ZADD", extra=lambda at: [*chain(*zip("12345", _members(at), strict=True))]),
    ),
    Form("a list of 5 elements", _one_each("RPUSH", extra=_members)),
    Form("a set of 5 members", _one_each("SADD", extra=_members)),
    Form(
        "a hash of 5 fields",
        _one_each("HSET", extra=lambda at: [*chain(*zip("abcde", _members(at), strict=True))]),
    ),
    Form(
        "an element of a long list",
        lambda count: (("RPUSH", "list", f"value:{at}") for at in range(count)),
    ),
    Form("1 KB of ASCII with one emoji", _one_each("SET", TEXT), 0.1),
)


def memory(runner: Runner, names: Sequence[str]) -> None:
    """Measure bytes per key on one node and on Redis, with fresh servers for each form."""
    for form in FORMS:
        count = max(1, int(runner.level.many_keys * form.share))
        if count * BYTES_MAX > available_bytes():
            runner.note(f"too little memory for {count:,} times {form.title}")
            continue
        with runner.started([name for name in names if name in {"redis", "ours-1"}]) as servers:
            for one in servers:
                runner.say(f"memory: {one.title} gets {count:,} times {form.title}")
                nbytes = _cost_of(one, form.commands(count)) / count
                how = f"{count:,} of them; PSS of all processes at rest"
                runner.results.facts.append(Fact(form.title, one.name, nbytes, "bytes", how))


def _cost_of(one: Server, commands: Commands) -> int:
    """How much the commands make a server's memory grow."""
    before = memory_bytes(one.processes().values())
    with contextlib.closing(Client(one.port(), CONNECT_SECONDS)) as client:
        for some in _in_parts(iter(commands)):
            client.ask_all(str(some[0][0]), [encode(*words) for words in some])
    time.sleep(SETTLE_SECONDS)
    return memory_bytes(one.processes().values()) - before


def _in_parts(
    commands: Iterator[tuple[str | bytes, ...]],
) -> Iterator[list[tuple[str | bytes, ...]]]:
    while some := list(islice(commands, COMMANDS_AT_ONCE)):
        yield some
