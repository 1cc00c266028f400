"""Two parts of a `Connection`: its unprocessed input, and the facts that describe its client."""

from __future__ import annotations

from collections.abc import Callable
from itertools import takewhile
from typing import Final

from pyraft_fast._native._resp import Parser

WORD_BYTES: Final = 64  # the memory that a parsed word takes beyond its text


class InputBuffer:
    """The bytes and commands that a client has sent, and that are not dispatched yet."""

    def __init__(self, parser: Parser) -> None:
        self.parser = parser
        self.has_more = False  # the parser may hold more commands
        self.held: list[list[str]] = []  # taken from the parser
        self.is_held = False  # the gate told the next command to wait
        self.unanswered_bytes = 0  # received since all commands were last answered
        self.discard_bytes = 0  # of a refused argument, to be received before closing
        self.is_reading = True  # from the socket
        self.has_ended = False  # the client sends no more

    def has_commands(self) -> bool:
        """Whether any command may be waiting for its dispatch."""
        return self.has_more or bool(self.held)

    def held_bytes(self) -> int:
        """The memory that the input takes."""
        words, size = self.parser.unfinished
        for command in self.held:
            words += len(command)
            size += sum(map(len, command))
        return size + self.parser.pending + words * WORD_BYTES

    def drop_commands(self) -> None:
        """Dispatch none of the commands that have arrived."""
        self.held = []
        self.has_more = False

    def pop_held_while(self, wanted: Callable[[list[str]], bool]) -> list[list[str]]:
        """Remove and return the next commands that have arrived, as long as they are wanted."""
        found = list(takewhile(wanted, self.held))
        del self.held[: len(found)]
        return found


class ClientInfo:
    """A client's names and activity, for CLIENT LIST and the limits. Times are `Front.clock`."""

    def __init__(self) -> None:
        self.peer = self.name = self.lib_name = self.lib_ver = ""
        self.seen = self.born = 0.0  # last input and creation
        self.is_evictable = True  # by `maxmemory-clients`
        self.sent_bytes = 0
        self.read_bytes, self.read_at = -1, 0.0  # how many of them it had read, and when
