"""Refuses a number that a program passes to a built-in command as a key, field or member.

`request` and a command's function take values as they are. A set would then hold the int 7, which
no client can name, since its words are text.
"""

from typing import Any, Final

from pyraft_fast._commands.spec import SPECS, CommandSpec
from pyraft_fast._commands.syntax import pieces
from pyraft_fast._native._keyspace import run_built_in
from pyraft_fast._native._raw_text import decode_raw
from pyraft_fast._store.mistakes import NUMERIC_NAME
from pyraft_fast._store.words import Words

NAMES: Final = ("field", "member")


def _name_slices(spec: CommandSpec) -> list[tuple[int, int, int]]:
    """The first and last position, and the step, of each run of names; see `syntax.Keys`."""
    keys = spec.data_keys
    slices = [(keys.first, keys.last, keys.step)] if keys.step else []
    parts = pieces(spec.docs.syntax)
    for at, part in enumerate(parts, 1):
        if not part.isalpha():  # positions behind an option are not fixed
            break
        if part in NAMES and parts[-1] == "...":
            slices.append((at, -1, len(parts) - at))
        elif part in NAMES:
            slices.append((at, at, 1))
    if spec.name == "zadd":
        slices.append((-1, -1, 1))
    return slices


class NumberCheck:
    """The check for one built-in command."""

    def __init__(self, spec: CommandSpec) -> None:
        self.function: Any = spec.function
        self.entry_function: Any = spec.entry[0]
        self._name = spec.name
        self._slices = _name_slices(spec)

    def check(self, node: Any, words: Words) -> None:
        count = len(words)
        for first, last, step in self._slices:
            at = first if first >= 0 else count + first
            end = min(last + 1, count) if last >= 0 else count + last + 1
            while 0 < at < end:
                kind = type(words[at])
                if kind is int or kind is float:
                    store = node.store
                    warnings = store.databases.warnings
                    warnings.refuse(store.tracker.handler, TypeError, NUMERIC_NAME, self._name)
                    return
                at += step

    def run(self, node: Any, words: Words) -> object:
        """The command's function, with the check in front."""
        self.check(node, words)
        reply = run_built_in(self.function, (node, words), {})
        return reply if isinstance(reply, (int, str)) else decode_raw(reply)


_CHECKS: Final[dict[str, NumberCheck]] = {}


def check_of(name: str) -> NumberCheck | None:
    """The check for a name in lower case, or None if no built-in command has that name."""
    check = _CHECKS.get(name)
    if check is None and name in SPECS:
        check = _CHECKS[name] = NumberCheck(SPECS[name])
    return check


def checked(name: str, function: Any) -> Any:
    """Add the check to a function, if it is that of the built-in command with this name."""
    check = check_of(name) or check_of(name.lower())
    return check.run if check is not None and check.entry_function is function else function
