"""Errors that we must tell apart, although they share their code word with others.

On the wire they differ only in their released texts, which no other module looks into.
"""

import re
from typing import Final

from pyraft_fast._base.limits import SLOTS
from pyraft_fast.errors import (
    CommandError,
    InvalidCursor,
    Moved,
    RaftException,
    ReplyError,
    StartError,
    TryAgain,
)

_UNKNOWN_COMMAND: Final = re.compile(r"ERR (unknown command '([^']*)'.*)")
_INVALID_CURSOR: Final = re.compile(r"ERR (?!handler )(.* is not a cursor of this index)")


class UnknownCommand(CommandError):
    """The node has no command called `name`."""

    def __init__(self, text: str, name: str = "") -> None:
        super().__init__(text)
        self.name = name


class TooManyClients(CommandError):
    """The node takes no more connections."""

    def __init__(self, text: str = "max number of clients reached") -> None:
        super().__init__(text)


class NotListed(TryAgain):
    """Another group does not know this one, which is either new or has been removed."""

    def __init__(self, text: str = "the calling group is not in this node's directory") -> None:
        super().__init__(text)


class CompileError(CommandError):
    """A script or a library is not valid Lua."""


class NodePortInUse(StartError):
    """Another program holds the node's port for clients, or the next one, for other nodes."""


_BY_LINE: Final = {kind().wire(): kind for kind in (TooManyClients, NotListed)}


def read_refusal(reply: ReplyError) -> RaftException | None:
    """The exception for a reply, if it is one of these."""
    line = str(reply)
    if line in _BY_LINE:
        return _BY_LINE[line]()
    if cursor := _INVALID_CURSOR.fullmatch(line):
        return InvalidCursor(cursor[1])
    unknown = _UNKNOWN_COMMAND.fullmatch(line)
    return None if unknown is None else UnknownCommand(unknown[1], unknown[2])


def redirection(reply: ReplyError) -> Moved | None:
    """Recognize MOVED by its whole form, since a program may use that code for its own errors."""
    match = re.fullmatch(r"MOVED ((\d{1,5}) \S+:\d{1,5})", str(reply))
    return Moved(match[1]) if match and int(match[2]) < SLOTS else None


def is_machine_redirection(reply: ReplyError) -> bool:
    """Whether a group refers a machine's call to group 0, which has the machines."""
    return str(reply).startswith("ASK 0 ")


def is_reply_too_long(encoded: bytes) -> bool:
    """Whether the encoder has put its refusal in the place of a reply."""
    return encoded.startswith(b"-ERR a reply has at most")


# Programs get these errors of Redis as a plain CommandError, so they have no classes.


def is_missing_key(error: RaftException) -> bool:
    """Whether a command such as RENAME did not find its key."""
    return "no such key" in str(error)


def is_missing_library(error: RaftException) -> bool:
    """Whether FUNCTION DELETE did not find its library."""
    return "Library not found" in str(error)


def is_stale_stream_id(error: RaftException) -> bool:
    """Whether XADD refused an id that is not above the stream's last one."""
    return "equal or smaller" in str(error)
