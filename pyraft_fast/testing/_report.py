"""Writes the message of a test whose nodes differ. It names the handler and what it did.

For example:

    the nodes ended up with different data:
      bill left a different key a in another process: 20 instead of 30
        command 1: bill a 10

The order of new keys is compared too, because later commands can see it.
"""

from collections.abc import Iterator
from typing import Any, Final

from pyraft_fast._tools.replay.differences import (
    PlainBytes,
    command_line,
    difference,
    keys_apart,
    shown_key,
)
from pyraft_fast.testing._history import EVERYTHING, Difference, History

SHOWN_MAX: Final = 8  # the most commands that a report describes
PARTS_MAX: Final = 4  # differences per command
ADVICE: Final = (
    "A plain handler may depend only on its arguments, the data, node.now() and node.random. Look "
    "for a use of the clock, random numbers, the environment, a variable of the program, or the "
    "order of a set."
)


class Differs(AssertionError):
    """Nodes that applied the same log have different data, or gave different replies."""


def format_report(history: History, plain_bytes: PlainBytes) -> str:
    """Return the report. It shows only the first difference for each command name.

    `plain_bytes` names the machines' fields of type bytes. All others are stored as msgpack, and
    are decoded for display.
    """
    first: dict[str, Difference] = {}
    for found in sorted(history.differences, key=lambda one: one.number):
        first.setdefault(found.before.name, found)

    lines = ["the nodes ended up with different data:"]
    for found in [*first.values()][:SHOWN_MAX]:
        parts = [*_parts(found, plain_bytes)]
        more = f"; and {len(parts) - PARTS_MAX} more" if len(parts) > PARTS_MAX else ""
        lines.append(f"  {found.before.name} {'; '.join(parts[:PARTS_MAX])}{more}")
        words = history.words[found.number]
        lines.append(f"    command {found.number + 1}: {command_line(words)}")
    if len(first) > SHOWN_MAX:
        lines.append(f"  and {', '.join([*first][SHOWN_MAX:])}")
    return "\n".join([*lines, ADVICE])


def _parts(one: Difference, plain_bytes: PlainBytes) -> Iterator[str]:
    """Yield a phrase for each way in which two runs differ. It follows the command's name."""
    before = one.before
    after = one.after
    where = one.where

    # Runs are matched by their position in the history. If one replica has run a command that
    # another has not, the same position can hold different commands.
    if before.name != after.name:
        yield f"was {after.name} {where}"
    for key in {**before.held, **after.held}:
        yield from _key_parts(key, one, plain_bytes)

    # The two orders can be compared only if they are of the same keys.
    if before.added != after.added and {*before.added} == {*after.added}:
        old, new = (", ".join(map(shown_key, added)) for added in (before.added, after.added))
        yield f"added in a different order {where}: {new} instead of {old}"
    if before.answer != after.answer:
        at, old, new = difference(before.answer, after.answer)  # `at` is a path within them
        place = f" at {at}" if at else ""
        yield f"answered{place} {new} {where} instead of {old}"


def _key_parts(key: Any, one: Difference, plain_bytes: PlainBytes) -> Iterator[str]:
    """Yield the phrases for one key, or none if both runs left it the same."""
    _, where, before, after = one
    if key == EVERYTHING:  # the placeholder for a run whose keys could not be tracked
        yield f"touched more keys {where} than can be compared"
    elif key not in after.held:
        yield f"did not touch {shown_key(key)} {where}"
    elif key not in before.held:
        yield f"touched {shown_key(key)} only {where}"
    else:
        for what, old, new in keys_apart(key, before.held[key], after.held[key], plain_bytes):
            yield f"left a different {what} {where}: {new} instead of {old}"
