"""The node's side of a Python client's calls to machines.

The arguments of a Redis command are strings, but a machine's method takes numbers, lists and
dataclasses. So our client packs them with msgpack, which keeps their types.

After `CLIENT SETINFO CALLS PACKED`, a command is the name of a machine's command and one msgpack
string with its arguments, optionally inside RAFT.ONCE and followed by an OpenTelemetry
`traceparent`. A reply is one msgpack string, or an error. Once it is unpacked, a call passes the
gate like any other command.
"""

from collections.abc import Callable
from typing import Any, Final, Protocol

from pyraft_fast._base.limits import ARGC_MAX
from pyraft_fast._calling.answers import decode_answer, error_line
from pyraft_fast._commands.declarations import Source
from pyraft_fast._commands.envelope import split_envelope, wrap
from pyraft_fast._commands.machine_call import REMOTE, machine_call
from pyraft_fast._commands.spec import CommandSpec
from pyraft_fast._store.words import raw, text
from pyraft_fast.errors import CommandError, RaftException, ReplyError
from pyraft_fast.machines._values.conversions.words import PREPARED
from pyraft_fast.machines._values.data.plain import to_json
from pyraft_fast.protocol._answers import PackedAnswer, RawReply
from pyraft_fast.protocol._failures import with_details
from pyraft_fast.protocol._plain import PackedArgument, pack_plain, unpack_words
from pyraft_fast.protocol._tracing import checked_trace
from pyraft_fast.protocol.replies import NO_REPLY

MACHINE: Final = Source.MACHINE


class FoundCommand(Protocol):
    """The parts of the server's `BoundCommand` that `unpack_call` reads.

    That is a command as the node has looked it up. Its `refusal` is the error that every call of it
    gets, if there is one. `spec.source` says whether it belongs to a machine.
    """

    @property
    def refusal(self) -> RaftException | None: ...

    @property
    def whole(self) -> FoundCommand:
        """The real command. It differs from `self` if that only wraps a blocking command."""

    @property
    def spec(self) -> CommandSpec: ...


def unpack_call(words: list[str], find: Callable[[str], FoundCommand | None]) -> list[Any]:
    """Expand a packed call to one word for each argument, and keep its envelope.

    `find` looks up a command by name. Raises CommandError if the call is malformed.
    """
    envelope, inner = split_envelope(words)
    if len(inner) not in (2, 3):
        raise CommandError("a packed call is a name and its packed arguments")
    name, packed, *trace = inner

    command = find(name)
    if command is None or command.refusal is not None:
        return wrap(envelope, [name])  # the gate will refuse it
    if command.whole.spec.source is not MACHINE:  # other commands rely on getting text
        raise CommandError("this connection carries only calls to machines")

    try:
        # The RESP parser has made text of the word, and `raw` restores its bytes. Decode only the
        # outer list (depth 1). Lists and dicts in it become `PackedArgument`s, whose bytes can go
        # into the log as they are.
        arguments = unpack_words(raw(packed), 1)
    except (TypeError, ValueError, RecursionError) as error:
        raise CommandError(f"the arguments are not valid msgpack: {error}") from None
    if type(arguments) is not list or len(arguments) > ARGC_MAX:
        raise CommandError(f"the arguments are a list of at most {ARGC_MAX:,} values")

    # Bytes with the prefix PREPARED are an argument that needs no further validation. A client must
    # not be able to claim that. The prefix has no meaning in a `str`, so we pass such bytes on as
    # text, just as they would arrive from a Redis client.
    for at, argument in enumerate(arguments):
        if type(argument) is bytes and argument.startswith(PREPARED):
            arguments[at] = text(argument)

    # REMOTE marks a call from another process, whose caller may retry it on another node.
    traceparent = checked_trace(trace[0]) if trace else None
    return machine_call([*envelope, name, *arguments], REMOTE, traceparent)


def pack_reply(value: Any, has_details: bool, shows_traceback: bool) -> Any:
    """Return an answer as msgpack, or an error as an exception for the RESP encoder.

    With `has_details`, an error carries the classes and attributes from which the client rebuilds
    it, and with `shows_traceback` its traceback too.
    """
    if value is NO_REPLY:  # nothing is to be sent now
        return value
    if type(value) is PackedAnswer:  # it is msgpack already
        return value.data
    if type(value) is RawReply:  # it is in Redis' protocol, as RAFT.ONCE has stored it
        value = decode_answer(value, has_details)

    if isinstance(value, RaftException):
        if not has_details:
            return value
        return with_details(ReplyError(error_line(value)), shows_traceback)

    try:
        return pack_plain(value)
    except (TypeError, ValueError, RecursionError) as error:
        return CommandError(f"the command ran, but its answer cannot be sent: {error}")


def as_text(word: Any) -> str:
    """Return an argument as a Redis client would write it, for MONITOR and for ACL rules."""
    if isinstance(word, str):
        return word
    if type(word) is bytes:
        return text(word)
    try:
        return to_json(word.unpack() if type(word) is PackedArgument else word)
    except Exception:  # a worker's command may hold the program's own objects
        return ""
