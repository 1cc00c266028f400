"""A call to a machine from Python code: its words, who has made it, and in which trace.

The same call may also come from a Redis client or out of the log, as a plain list with neither a
source nor a trace. The functions here take either form.
"""

from collections.abc import Iterable
from enum import Enum
from typing import Any, Final

from pyraft_fast._native._keyspace import copied
from pyraft_fast._store.copies import copy_other
from pyraft_fast._store.words import Words


class CallSource(Enum):
    """The origin of a call."""

    # The node's own process, which can take the very objects that a read returns.
    PROGRAM = "program"
    # A client or another worker. If the call crashes this node, it may be sent to the next one.
    REMOTE = "remote"
    # A batch that the leader executes, whose answers go into the log.
    BATCH = "batch"


PROGRAM: Final = CallSource.PROGRAM
REMOTE: Final = CallSource.REMOTE
BATCH: Final = CallSource.BATCH


class MachineCall(list):  # type: ignore[type-arg]  # Cython takes no subscript here
    """A call's name and arguments, inside RAFT.ONCE if it may be retried.

    The name is pinned to the caller's version of the machine, as in `orders.add@2`.

    This is a list because every other command is one. The gate, the queues, the log's encoder and
    the machine take a command's words without asking where they came from. With a wrapper, each of
    them would need a second case, on the path of every GET and SET.

    The price is that a slice, `list(call)` and `[*call]` lose the two fields. Use `with_words` or
    `copy_command` instead. `tests/unit/calling/test_every_way.py` fails if a trace gets lost.
    """

    source: CallSource
    traceparent: str | None


def machine_call(words: Iterable[Any], source: CallSource, traceparent: str | None) -> MachineCall:
    """Make a call."""
    call = MachineCall.__new__(MachineCall)  # a third of the cost of calling the class
    call += words
    call.source = source
    call.traceparent = traceparent
    return call


def source_of(command: Words) -> CallSource | None:
    """The source of a call, or None for any other command."""
    if type(command) is not MachineCall:
        return None
    call = command
    return call.source


def trace_of(command: Words) -> str | None:
    """The `traceparent` of a command, if it has one."""
    if type(command) is not MachineCall:
        return None
    call = command
    return call.traceparent


def with_words(command: Words, words: list[Any]) -> list[Any]:
    """Other words for the same command. They keep its source and its trace."""
    if type(command) is not MachineCall:
        return words
    call = command
    return machine_call(words, call.source, call.traceparent)


def copy_command(command: Words) -> list[Any]:
    """A copy that shares no container with a command."""
    return with_words(command, copied(list(command), copy_other))
