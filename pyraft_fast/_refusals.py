"""Errors that we must tell apart, although they share their code word with others.

On the wire they differ only in their released texts, which no other module looks into.
"""

from __future__ import annotations

import re
from typing import Final

from pyraft_fast.errors import CommandError, RaftException, ReplyError, TryAgain

_UNKNOWN_COMMAND: Final = re.compile(r"ERR (unknown command '([^']*)'.*)")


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


_BY_LINE: Final = {kind().wire(): kind for kind in (TooManyClients, NotListed)}


def read_refusal(reply: ReplyError) -> RaftException | None:
    """The exception for a reply, if it is one of these."""
    line = str(reply)
    if line in _BY_LINE:
        return _BY_LINE[line]()
    unknown = _UNKNOWN_COMMAND.fullmatch(line)
    return None if unknown is None else UnknownCommand(unknown[1], unknown[2])
