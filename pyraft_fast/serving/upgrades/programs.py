"""The write commands of this process's program, with all their versions.

A handler that is replaced at run time is kept, because the log may still need it.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from typing import Any, Final

from pyraft_fast.errors import RaftException
from pyraft_fast.worker.data.agreement import Meaning, key_of
from pyraft_fast.worker.fingerprint import fingerprint
from pyraft_fast.worker.marks import marks_of
from pyraft_fast.worker.records import OURS
from pyraft_fast.worker.versions import stated_of

REPLACED_MAX: Final = 4  # handlers of one command that are kept
Function = Callable[..., Any]


class Unable(RaftException):
    """The next log entry has a command that this program cannot run.

    With `is_begun`, part of the entry is already applied, so only a snapshot can help.
    """

    def __init__(self, index: int, name: str, meaning: Meaning, is_begun: bool = False) -> None:
        what = name if name.startswith("machine ") else f"handler {name!r}"
        super().__init__(
            f"entry {index} of the log needs version {meaning.version} of {what}, and "
            "this program does not have it"
            if meaning.stated
            else f"entry {index} of the log needs handler {name!r} as it was then, and this "
            "program does not have it, or with other code"
        )
        self.index = index
        self.name = name
        self.is_begun = is_begun


def code_of(function: Function) -> int:
    """A fingerprint of a handler's code, or 0 if it is unknown."""
    code = marks_of(function).code
    return fingerprint(function) if code is None else code()


def is_built_in(name: str, function: Function) -> bool:
    """Whether this is our own command of that name."""
    ours = OURS.get(name)
    return ours is not None and ours.function is function


class Functions:
    """The functions of the program's write commands, by key (`agreement.key_of`) and meaning."""

    def __init__(self, worker_map: Mapping[int, Any]) -> None:
        self._worker_map = worker_map
        self._known: dict[str, list[tuple[Meaning, Function]]] = {}

    def look(self) -> dict[str, tuple[Meaning, ...]]:
        """Reread the handler tables, and return each command's versions, preferred first.

        A removed handler is no longer offered, but can still run log entries.
        """
        offers: dict[str, tuple[Meaning, ...]] = {}
        for offset, worker in list(self._worker_map.items()):
            for row in worker.table.all_rows():
                if row.logged and not is_built_in(row.name, row.function):
                    key = key_of(offset, row.name)
                    offers[key] = self._take(key, row.function)
        return offers

    def _take(self, key: str, function: Function) -> tuple[Meaning, ...]:
        known = self._known.setdefault(key, [])
        if known and known[0][1] is function:
            return tuple(meaning for meaning, _ in known)
        stated = stated_of(function)
        if stated is None:
            now = [(Meaning(1, code_of(function), False), function)]
        else:
            functions = {**stated.earlier, stated.number: function}
            now = [
                (Meaning(number, code_of(functions[number]), True), functions[number])
                for number in sorted(functions, reverse=True)
            ]
        before = [pair for pair in known if pair[0] not in dict(now)]
        known[:] = [*now, *before[:REPLACED_MAX]]
        return tuple(meaning for meaning, _ in known)

    def find(self, key: str, meaning: Meaning) -> Function | None:
        """The function for this version of a command, or None."""
        for known, function in self._known.get(key, ()):
            if known.is_same(meaning):
                return function
        return None

    def newest(self, key: str) -> Function | None:
        """The preferred function of a command."""
        known = self._known.get(key)
        return known[0][1] if known else None
