"""Two parts of a `Connection`: its unprocessed input, and the facts that describe its client.

    socket ─► parser (bytes) ─► held (parsed commands) ─► dispatched

The `Dispatcher` parses many commands at a time. If the third of ten has to wait, it puts the last
eight back into `held`, and takes those first when it goes on.
"""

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
        self.held: list[list[str]] = []  # parsed, and waiting for their dispatch
        self.is_held = False  # the next command waits for the gate, or EXEC for a full proposer
        self.unanswered_bytes = 0  # received since all commands were last answered
        self.discard_bytes = 0  # the rest of an oversized argument, to receive before closing
        self.is_reading = True  # from the socket
        self.has_ended = False  # the client sends no more

    def has_commands(self) -> bool:
        """Whether any command may be waiting for its dispatch."""
        return self.has_more or bool(self.held)

    def held_bytes(self) -> int:
        """The memory that the input takes."""
        words, size = self.parser.unfinished  # of a command that has only partly arrived
        for command in self.held:
            words += len(command)
            size += sum(map(len, command))
        return size + self.parser.pending + words * WORD_BYTES

    def parse(self, count_max: int) -> list[list[str]]:
        """Take up to `count_max` commands from the parser. Raises ProtocolError."""
        if count_max <= 0:
            self.has_more = True
            return []
        commands = self.parser.take(count_max)
        self.has_more = len(commands) == count_max
        return commands

    def put_back(self, commands: list[list[str]]) -> None:
        """Keep parsed commands that have to wait, until `pop_held`."""
        self.held = commands

    def pop_held(self) -> list[list[str]]:
        """Remove and return the commands that had to wait."""
        commands = self.held
        self.held = []
        return commands

    def end_hold(self) -> None:
        """Note that the next command goes to the gate again."""
        self.is_held = False

    def postpone(self) -> None:
        """Leave the new bytes in the parser for later."""
        self.has_more = True

    def discard(self, size: int) -> None:
        """Drop all unparsed input. `size` bytes have just arrived, and reduce `discard_bytes`."""
        self.discard_bytes = max(self.discard_bytes - size, 0)
        self.has_more = False
        self.parser = Parser()

    def end(self) -> None:
        """Note that the client sends no more."""
        self.has_ended = True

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
        self.seen = self.born = 0.0  # when it was last active, and when it connected
        self.is_evictable = True  # by `maxmemory-clients`
        self.sent_bytes = 0  # all output so far, including any that is still buffered
        # `read_bytes` is how much of that output had left our buffer at the last check, or -1 if
        # none was waiting. `read_at` is when it last grew, which tells a slow reader from an idle
        # one.
        self.read_bytes, self.read_at = -1, 0.0
