"""Commands that a program names by their words, as in `node.call("incr", "visits")`.

They are handlers and built-in commands. The calls of machines are in `methods`.
"""

from typing import Any

from pyraft_fast._commands.handlers.calls import words_of
from pyraft_fast._commands.handlers.replies import plain_reply, record_depth_of
from pyraft_fast._commands.lua.interface import is_callable_from_script
from pyraft_fast._store.codes import is_plain
from pyraft_fast._store.copies import copied
from pyraft_fast.errors import CommandError


class CommandCall:
    """Converts a caller's arguments to a command's `words`, and its reply to a Python value.

    Raises CommandError if an argument cannot be sent.
    """

    __slots__ = ("_is_data_command", "_name", "words")

    def __init__(self, values: tuple[object, ...]) -> None:
        self._name = words_of(values[:1])[0].lower()

        self._is_data_command = is_callable_from_script(self._name)

        # `words_of` turns arguments into text, and refuses a bool. A handler may well have a
        # parameter of that type, so commands other than data commands get it as 1 or 0.
        if not self._is_data_command:
            values = tuple(int(value) if isinstance(value, bool) else value for value in values)
        else:  # a record may come from `node.data`, whose read-only types cannot be stored
            values = copied(values)
        self.words = words_of(values)

        # A record is a list or dict that is stored as one element of a collection, as by RPUSH. It
        # passes through the Raft log, which refuses unknown types, and would turn tuples into
        # lists. `is_plain` checks that the words hold only the types that the message below names.
        if self._is_data_command and not is_plain(self.words):
            raise CommandError(
                "outside a handler, a record can hold only lists, dicts, str, bytes, bool, None, "
                "floats and ints of 64 bits; let a write handler store other types"
            )

    def take(self, reply: object) -> Any:
        """Convert the node's reply for the caller. A handler's value stays as it is."""
        if not self._is_data_command:
            return reply

        # Copy the reply, so that the caller cannot change stored data through it. The depth says
        # where in the reply records may be: 0 for `LPOP q`, and 1 for the list of `LPOP q 5`.
        return plain_reply(reply, record_depth_of(self._name, self.words))
