"""Encodes the arguments of a call to a machine, so that they arrive with their types.

In RESP each word is a string, so 5 and "5" look the same. We therefore pack all arguments of a call
into one msgpack string.

A node of release 0.6 cannot unpack that, and most of this module is the fallback for it. Such a
node takes text and JSON, as from any Redis client, and parses them by the parameter's annotation.
That can change a value: for `int | str`, 5 arrives as "5". So we first parse doubtful arguments as
the node would, and refuse the call rather than let it store something else.

    call_sender   once for each machine, when a client builds its proxy
    packed        for each attempt on a connection that carries packed calls
    written       for each attempt on any other connection; the remaining functions help it

The proxy has already turned objects such as dataclasses and times into dicts, lists and scalars, so
we see only those.
"""

from collections import Counter
from collections.abc import Callable, Sequence
from typing import Any

from msgspec import DecodeError
from msgspec.inspect import AnyType, StrType

from pyraft_fast._calling.methods import Ask
from pyraft_fast._calling.operation import CommandKind, kind_of
from pyraft_fast._commands.machine_call import trace_of
from pyraft_fast.errors import CommandError
from pyraft_fast.future import Future
from pyraft_fast.machines._classes.machine import Machine
from pyraft_fast.machines._classes.method import Method, Parameter
from pyraft_fast.machines._classes.shape import shape_of
from pyraft_fast.machines._values.codecs import CALL
from pyraft_fast.machines._values.plain import replace_scalars, to_json
from pyraft_fast.machines._values.value_type import ValueType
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
    name = words[0]
    traceparent = trace_of(words)
    trace = [] if traceparent is None else [traceparent]
    try:
        return [name, pack_plain(words[1:]), *trace]
    except (TypeError, ValueError, RecursionError) as error:
        raise CommandError(f"the arguments of {words[0]} cannot be sent: {error}") from None


def check_arguments(method: Method, words: Sequence[Any]) -> None:
    """Raise CommandError if an argument does not fit the type of its parameter.

    A node checks a packed call itself. But as text, the number 5 and the string "5" look the same,
    so it would accept 5 for a `str`. We check beforehand, while the words still have their types.
    """
    for at, word in enumerate(words[1:]):
        parameter = _parameter_at(method, at)

        # `is_typed` checks the word as a Python value, without parsing text.
        #
        # A time in a named zone is a string that ends like "[Europe/Paris 0]". It is a valid
        # argument, but a current node converts it in a separate step (`ArgumentIntake`), and `read`
        # alone refuses it. So we leave any word that may contain one to the node.
        if parameter is not None and not parameter.form.names_zone(word):
            parameter.read(word, is_typed=True)


def written(method: Method, words: Sequence[Any]) -> list[Any]:
    """Return a call's words as text. Raises CommandError if an argument would arrive changed."""
    check_arguments(method, words)
    arguments = _without_trailing_nones(method, words[1:])
    texts = [_as_text(method, _parameter_at(method, at), word) for at, word in enumerate(arguments)]
    return [words[0], *texts]


def _parameter_at(method: Method, at: int) -> Parameter | None:
    """Return the parameter for an argument. Surplus ones get that of `*args` (`more`), or None."""
    return method.parameters[at] if at < len(method.parameters) else method.more


def _without_trailing_nones(method: Method, arguments: Sequence[Any]) -> Sequence[Any]:
    """Drop each None at the end that is its parameter's default anyway, since text has no None."""
    if len(arguments) > len(method.parameters):  # the last ones belong to `*args`
        return arguments

    # The first `method.least` arguments are required, so they always stay.
    defaults = [parameter.default for parameter in method.signature.parameters.values()]
    count = len(arguments)
    while count > method.least and arguments[count - 1] is None and defaults[count - 1] is None:
        count -= 1
    return arguments[:count]


def _as_text(method: Method, parameter: Parameter | None, word: Any) -> Any:
    """Encode one argument. Strings, bytes and numbers are left to the RESP encoder."""
    if parameter is not None and _becomes_text(parameter, word):
        raise CommandError(
            f"{method.name}: {parameter.name} would arrive as a string, because this node "
            "takes calls only as text: upgrade it to release 0.7"
        )

    if word is None:
        return "null"
    if isinstance(word, bool):
        return _encode_bool(word, parameter)
    if not isinstance(word, (list, tuple, dict)):
        return word

    text = to_json(_with_text_keys(word))
    if parameter is not None and _loses_bytes(parameter.form, word, text):
        raise CommandError(
            f"{method.name}: {parameter.name} has bytes that would arrive as base64, "
            "because this node takes calls only as text: upgrade it to release 0.7"
        )
    return text.encode()


def _becomes_text(parameter: Parameter, word: Any) -> bool:
    """Whether a value that is no string would be read as one, as 5 is for `int | str`."""
    # `kinds` has msgspec's classes for the types within the annotation: for `int | str`, IntType
    # and StrType. Without `str` or `Any`, the node cannot keep a word as a string.
    if isinstance(word, str) or not parameter.form.traits.scalar_types & {StrType, AnyType}:
        return False
    # Only the type of the result matters, and Latin-1 can decode any bytes.
    text = word.decode("latin-1") if isinstance(word, bytes) else to_json(_with_text_keys(word))
    try:
        return isinstance(parameter.read(text), str)
    except CommandError:  # the node will say what is wrong
        return False


def _loses_bytes(form: ValueType, data: Any, text: str) -> bool:
    """Whether any bytes within `data` would be missing after a node has parsed its JSON, `text`.

    JSON holds b"a" as "YQ==". A field of type `bytes` decodes that, but `Any` keeps the string, and
    some of pydantic's types turn it into b"YQ==".
    """
    before: list[bytes] = []
    after: list[bytes] = []

    # We use `replace_scalars` only to visit each bytes object within the data.
    replace_scalars(data, bytes, before.append)
    if not before:
        return False

    try:
        # Parse the text as an argument (CALL), and turn the result back into lists and dicts.
        replace_scalars(form.plain(form.parse(text, CALL)), bytes, after.append)
    except DecodeError:  # the node will say what is wrong
        return False
    return not Counter(before) <= Counter(after)


def _encode_bool(word: bool, parameter: Parameter | None) -> int | str:
    """Encode a boolean as 1 or 0, unless the node could mistake that for a number.

        bool          1         the node converts it back, since the type allows nothing else
        int | bool    "true"    1 would stay a number; `hides_bools` marks such mixed types

    A type that contains `str` or `Any` always gets 1 or 0. If the node would read the boolean as a
    string, we do not get here, because `_as_text` has refused the call.
    """
    traits = None if parameter is None else parameter.form.traits
    is_mixed = traits and traits.hides_bools and not traits.scalar_types & {StrType, AnyType}
    return str(word).lower() if is_mixed else int(word)


def _with_text_keys(data: Any) -> Any:
    """JSON has no tuples or booleans as keys, so they are sent as JSON text themselves."""
    if isinstance(data, dict):
        keys = [to_json(key) if isinstance(key, tuple | bool) else key for key in data]
        return dict(zip(keys, map(_with_text_keys, data.values()), strict=True))
    return [*map(_with_text_keys, data)] if isinstance(data, list | tuple) else data
