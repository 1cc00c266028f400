"""Machine calls over a connection: encodes their arguments.

A node takes lists and dicts from its own program as they are. Over a connection they travel as
JSON, as from any Redis client.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

from msgspec import DecodeError
from msgspec.inspect import AnyType, StrType

from pyraft_fast.client._rules import CommandKind
from pyraft_fast.errors import CommandError
from pyraft_fast.future import Future
from pyraft_fast.machines._calls import Ask
from pyraft_fast.machines._classes.machine import Machine
from pyraft_fast.machines._classes.shape import Method, Parameter, shape_of
from pyraft_fast.machines._values.codecs import CALL
from pyraft_fast.machines._values.plain import replace_leaves, to_json
from pyraft_fast.machines._values.value_type import ValueType

Send = Callable[[list[Any], CommandKind], Future]


def asking(machine: type[Machine], send: Send) -> Ask:
    """Adapt a client's `send` to the function that `machines._calls` expects."""
    methods = {method.name: method for method in shape_of(machine).methods.values()}

    def ask(words: list[Any]) -> Future:
        method = methods[words[0]]
        try:
            check_arguments(method, words)
            sent = written(method, words)
        except CommandError as error:  # as on a node, it is raised when the answer is awaited
            refusal = Future(words)
            refusal.set(error)
            return refusal
        return send(sent, kind_of(machine, method))

    return ask


def kind_of(machine: type[Machine], method: Method) -> CommandKind:
    """How a machine's command is sent."""
    return CommandKind(
        method.is_write, not method.is_write, method.waits, machine.__module__, method.pinned
    )


def check_arguments(method: Method, words: list[Any]) -> None:
    """Raise the CommandError that a node would raise for the same call from its own program.

    The node cannot do this for us: on the wire, the number 5 and the string "5" look the same.
    """
    for at, word in enumerate(words[1:]):
        parameter = method.parameters[at] if at < len(method.parameters) else method.more
        if parameter is not None and not parameter.form.names_zone(word):
            parameter.read(word, is_typed=True)


def written(method: Method, words: list[Any]) -> list[Any]:
    """Encode a call's words. Raises CommandError for a None that would arrive as a string."""
    defaults = [parameter.default for parameter in method.signature.parameters.values()]
    while len(words) > method.least + 1 and words[-1] is None:
        if len(words) > len(method.parameters) + 1 or defaults[len(words) - 2] is not None:
            break
        words = words[:-1]  # omitting it means the same
    sent = words[:1]
    for at, word in enumerate(words[1:]):
        parameter = method.parameters[at] if at < len(method.parameters) else method.more
        if word is None:
            if parameter is None or parameter.read("null") is not None:
                raise CommandError(
                    f"{method.name}: None cannot be sent in place of a string: give the "
                    "parameter a default of None, and put it last"
                )
            word = "null"
        elif isinstance(word, bool):
            word = _spelled(word, parameter)
        elif isinstance(word, (list, tuple, dict)):
            text = to_json(_with_text_keys(word))
            if parameter is not None and _loses_bytes(parameter.form, word, text):
                raise CommandError(
                    f"{method.name}: {parameter.name} has bytes where its type says Any, and they "
                    "would arrive as base64 text: declare them as bytes"
                )
            word = text.encode()
        sent.append(word)
    return sent


def _loses_bytes(form: ValueType, data: Any, text: str) -> bool:
    """JSON has no bytes, so only a type can bring them back."""
    before: list[bytes] = []
    after: list[bytes] = []
    if AnyType in form.traits.kinds:
        replace_leaves(data, bytes, before.append)
    try:
        replace_leaves(before and form.plain(form.parse(text, CALL)), bytes, after.append)
    except DecodeError:  # the node will say what is wrong
        return False
    return len(after) < len(before)


def _spelled(word: bool, parameter: Parameter | None) -> int | str:
    """True is sent as 1, unless that would arrive as a number."""
    traits = None if parameter is None else parameter.form.traits
    is_mixed = traits and traits.hides_bools and not traits.kinds & {StrType, AnyType}
    return str(word).lower() if is_mixed else int(word)


def _with_text_keys(data: Any) -> Any:
    """JSON has no tuples or booleans as keys, so they are sent as JSON text themselves."""
    if isinstance(data, dict):
        keys = [to_json(key) if isinstance(key, tuple | bool) else key for key in data]
        return dict(zip(keys, map(_with_text_keys, data.values()), strict=True))
    return [*map(_with_text_keys, data)] if isinstance(data, list | tuple) else data
