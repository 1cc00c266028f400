"""The envelope of a write that may be repeated. No other module knows its layout.

    RAFT.ONCE session number[:hash] until command [argument ...]

Clients, workers and the log all use these words. `data.once` explains what a node does with them.

A session whose name starts with the byte 1 *keeps types*. Its caller is Python code, and gets a
write's value instead of its RESP.
"""

import zlib
from typing import Any, Final

from pyraft_fast._commands.machine_call import with_words
from pyraft_fast._native._entry import packb
from pyraft_fast._store.words import Words, integer, positive
from pyraft_fast.errors import CommandError
from pyraft_fast.protocol._plain import pack_words

ONCE: Final = "raft.once"
# A write with this deadline cannot run. It only asks for the answer to an earlier attempt.
PROBE_MS: Final = 0

_SESSION_AT: Final = 1
_NUMBER_AT: Final = 2
_UNTIL_AT: Final = 3
_COMMAND_AT: Final = 4
COMMAND_AT: Final = _COMMAND_AT  # for other modules, which cannot import a C variable
_NAME_LENGTH: Final = len(ONCE)
_KEEPS_TYPES: Final = "\x01"


class NumberedWrite:
    """The fields of an envelope. `command_hash` is 0 if the write has none."""

    def __init__(self, session: str, number: int, until_ms: int, command_hash: int = 0) -> None:
        self.session = session
        self.number = number
        self.until_ms = until_ms
        self.command_hash = command_hash
        self.keeps_types = self.session.startswith(_KEEPS_TYPES)

    def fields(self) -> list[str | int]:
        """The constructor's arguments, for a change set."""
        return [self.session, self.number, self.until_ms, self.command_hash]

    def __str__(self) -> str:
        return f"write {self.number} of session {self.session.removeprefix(_KEEPS_TYPES)}"


# For callers


def session_name(token: str, keeps_types: bool) -> str:
    """The name of a new session."""
    return _KEEPS_TYPES + token if keeps_types else token


def make_envelope(session: str, number: int, until_ms: int, command_hash: int = 0) -> list[Any]:
    """The words that go before a write. Without a `command_hash`, the node computes one."""
    return ["RAFT.ONCE", session, f"{number}:{command_hash}" if command_hash else number, until_ms]


def wrap(envelope: Words, command: Words) -> list[Any]:
    """Put a command into an envelope, which may be empty."""
    return with_words(command, [*envelope, *command])


# The command inside


def is_wrapped(words: Words) -> bool:
    """Whether these words are an envelope with a command in it."""
    if len(words) <= _COMMAND_AT:
        return False
    name = words[0]
    if not isinstance(name, str) or len(name) != _NAME_LENGTH:
        return False
    return name == "RAFT.ONCE" or name.lower() == ONCE


def inner_command(wrapped: Words) -> list[Any]:
    """The command in an envelope."""
    return with_words(wrapped, wrapped[_COMMAND_AT:])  # type: ignore[arg-type]  # it is a list


def inner_name(wrapped: Words) -> Any:
    """The first word of that command."""
    return wrapped[_COMMAND_AT]


def inner_length(wrapped: Words) -> int:
    """The number of its words."""
    return len(wrapped) - _COMMAND_AT


def replace_inner(wrapped: list[Any], command: Words) -> None:
    """Put another command into an envelope, in place."""
    wrapped[_COMMAND_AT:] = command


def unwrapped(words: Words) -> Words:
    """A command without its envelope, if it has one."""
    return inner_command(words) if is_wrapped(words) else words


def split_envelope(words: Words) -> tuple[Words, Words]:
    """The reverse of `wrap`."""
    if is_wrapped(words):
        return words[:_COMMAND_AT], inner_command(words)
    return (), words


# The envelope itself


def read_envelope(wrapped: Words, has_hashes: bool) -> NumberedWrite:
    """Parse an envelope. Raises CommandError."""
    number = wrapped[_NUMBER_AT]
    command_hash = 0
    if has_hashes and type(number) is str and ":" in number:
        number, _, digits = number.partition(":")
        command_hash = positive(digits)
    return NumberedWrite(
        session_of(wrapped),
        positive(number),
        integer(wrapped[_UNTIL_AT]),
        command_hash,
    )


def session_of(wrapped: Words) -> str:
    """The name of a write's session."""
    return str(wrapped[_SESSION_AT])


def is_probe(wrapped: Words) -> bool:
    """Whether a write's deadline is `PROBE_MS`."""
    return wrapped[_UNTIL_AT] in ("0", 0)


def with_deadline(wrapped: Words, until_ms: int, command: Words) -> list[Any]:
    """A command under the same session and number, with another deadline."""
    return [*wrapped[:_UNTIL_AT], str(until_ms), *command]


def add_command_hash(wrapped: list[Any]) -> None:
    """Add the hash of a write to its number, unless that has one."""
    number = wrapped[_NUMBER_AT]
    if type(number) is str and ":" in number:
        return
    command = wrapped[_COMMAND_AT:]
    command[0] = str(command[0]).lower()
    try:
        # `packb` need not decode raw texts, but a machine's call may hold types that it refuses.
        packed = pack_words(command) if "." in command[0] else packb(command)
    except (CommandError, TypeError, ValueError, RecursionError):  # fmt: skip
        # The log will refuse it too.
        return
    wrapped[_NUMBER_AT] = f"{number}:{zlib.crc32(packed) or 1}"


# Answers


def wrap_answer(value: object) -> dict[str, object]:
    """The reply to a session that keeps types, on a connection that carries only RESP."""
    return {_KEEPS_TYPES: value}
