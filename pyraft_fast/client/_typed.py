"""Encodes the arguments of a call to a machine, so that they arrive with their types.

In RESP each word is a string, so 5 and "5" look the same. We therefore pack all arguments of a call
into one msgpack string.

The proxy has already turned objects such as dataclasses and times into dicts, lists and scalars, so
we see only those.
"""

from collections.abc import Callable, Sequence
from typing import Any

from pyraft_fast._calling.methods import Ask
from pyraft_fast._calling.operation import CommandKind, kind_of
from pyraft_fast._commands.machine_call import trace_of
from pyraft_fast.errors import CommandError
from pyraft_fast.future import Future
from pyraft_fast.machines._classes.machine import Machine
from pyraft_fast.machines._classes.shape import shape_of
from pyraft_fast.protocol._plain import pack_plain

Send = Callable[[list[Any], CommandKind], Future]


def call_sender(machine: type[Machine], send: Send) -> Ask:
    """Return the function through which the proxy `client[machine]` sends its calls.

    It adds the caller's version to the command's name, as in "orders.add@2", so that a node on
    which the command means something else refuses it. It then passes the words and kind to `send`.
    """
    methods = shape_of(machine).methods.values()
    known = {method.name: (method.pinned, kind_of(machine, method)) for method in methods}

    def ask(words: list[Any]) -> Future:
        pinned, kind = known[words[0]]
        words[0] = pinned
        return send(words, kind)

    return ask


def packed(words: Sequence[Any]) -> list[Any]:
    """Return the words of a packed call: name, arguments, and any OpenTelemetry trace context.

    Raises CommandError if an argument cannot be encoded.
    """
    try:
        call = [words[0], pack_plain(words[1:])]
    except (TypeError, ValueError, RecursionError) as error:
        raise CommandError(f"the arguments of {words[0]} cannot be sent: {error}") from None
    traceparent = trace_of(words)
    return call if traceparent is None else [*call, traceparent]
