"""Two parts of a `Connection`: its unprocessed input, and the facts that describe its client."""

from collections.abc import Callable
from typing import Final

from pyraft_fast._native._resp import Parser

WORD_BYTES: Final = 64  # the memory that a parsed word takes beyond its text


class InputBuffer:
    """What a client has sent and we have not dispatched. Commands are parsed one at a time.

    `translate` gets each new command, and may change it in place.
    """

    def __init__(self, parser: Parser, translate: Callable[[list[str]], None] | None) -> None:
        self.parser = parser
        self._translate = translate
        self._next: list[str] | None = None  # parsed already

    def peek(self) -> list[str] | None:
        """Return the next command, which stays here until `advance`.

        Returns None if it has not arrived, or if it is invalid. `parser.failure` then says why.
        """
        if self._next is None:
            self._next = self.parser.take_one()
            if self._next is not None and self._translate is not None:
                self._translate(self._next)
        return self._next

    def advance(self) -> None:
        """Remove the command that `peek` has returned."""
        self._next = None

    def pop_while(self, is_wanted: Callable[[list[str]], bool]) -> list[list[str]]:
        """Remove and return the next commands, as long as they are wanted."""
        found = []
        while (words := self.peek()) is not None and is_wanted(words):
            found.append(words)
            self.advance()
        return found

    def has_commands(self) -> bool:
        """Whether a whole command is waiting for its dispatch, or an invalid one for its error."""
        return self.peek() is not None or self.parser.failure is not None

    def held_bytes(self) -> int:
        """The memory that the input takes."""
        count, size = self.parser.unfinished  # the words of a command that has only partly arrived
        if self._next is not None:
            count += len(self._next)
            size += sum(map(len, self._next))
        return size + self.parser.pending + count * WORD_BYTES

    def clear(self) -> None:
        """Drop all input."""
        self._next = None
        self.parser = Parser()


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
