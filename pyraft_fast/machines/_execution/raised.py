"""Carries a write's exception through the log, from the node that ran it to its caller's node.

A caller on a follower should be able to write `except OutOfStock as error`, and read `error.item`.
We never unpickle, so the exception travels as names and plain values (`protocol._failures`). It is
rebuilt from classes that the process has already imported, without calling their constructors. If
its class is missing, the nearest base class stands in.

The *line* is the error as a Redis client gets it. It must come out the same on every node, whatever
else can be rebuilt there, because it is stored as the answer for retries.

The *details* are JSON with the exception's classes, arguments and attributes. For a client, they
follow the word CODE, and are cached in the error's `_details`. An exception that is not a
RaftException reaches its caller as the cause of a HandlerError.
"""

import contextlib
import sys
from base64 import b64decode, b64encode
from collections.abc import Iterable, Iterator
from functools import lru_cache
from typing import Any

import msgspec

from pyraft_fast._commands.fingerprint import is_program, mark_intended, package
from pyraft_fast.errors import SURELY_NOT, HandlerError, RaftException, ReplyError, TryAgain
from pyraft_fast.machines._classes.machine import Machine
from pyraft_fast.machines._values.purpose import ENCODE, STORE
from pyraft_fast.machines._values.value_type import ValueType
from pyraft_fast.protocol._failures import (
    CODE,
    Details,
    describe,
    details_of,
    imported_class,
    read_details,
    subclasses_of,
)


class Raised(msgspec.Struct, array_like=True):
    """An exception in the log. Texts are bytes, since they may hold anything."""

    line: bytes  # the result of `error.wire()`
    message: bytes
    is_retryable: bool  # the error guarantees that the command has not taken effect
    is_wrapped: bool  # a HandlerError has it as its cause
    is_shown: bool  # clients get the details
    details: bytes
    unused: dict[str, Any] = {}  # release 0.12 refuses an error without this field


class _Classes(msgspec.Struct):
    """The part of `Details` that names an exception's class, and then its bases."""

    classes: list[tuple[str, str]]


def _bytes(text: str) -> bytes:
    return text.encode("utf-8", "surrogatepass")


def _text(data: bytes) -> str:
    return data.decode("utf-8", "surrogatepass")


def pack_error(error: RaftException) -> bytes:
    """Encode the error that a caller is to get."""
    cause = error.__cause__ if type(error) is HandlerError else None
    raised = error if cause is None else cause  # not `or`: an exception may be falsy

    line = "ERR (no text)"
    message = "(no text)"
    details = b""
    shown = ""
    with contextlib.suppress(Exception, SystemExit):  # the program's class may do anything
        line = error.wire()
        message = str(error)
        shown = details_of(error, pack_object)
        details = shown.removeprefix(f"{CODE} ").encode()
        if not shown:  # clients get no details of our own errors or of large ones, but nodes do
            reply = line.encode(errors="replace").decode()
            details = msgspec.json.encode(describe(reply, raised, pack_object))

    # This node keeps the original error. A retry must find the same details on it as `unpack_error`
    # sets on the other nodes.
    if cause is not None:
        vars(error)["_details"] = shown

    sent = Raised(
        line=_bytes(line),
        message=_bytes(message),
        is_retryable=isinstance(error, SURELY_NOT),
        is_wrapped=raised is not error,
        is_shown=bool(shown),
        details=details,
    )
    return msgspec.msgpack.encode(sent)


def unpack_error(data: bytes, is_awaited: bool) -> RaftException:
    """Decode an error. Its class and attributes are rebuilt only if a caller here awaits it."""
    sent = msgspec.msgpack.decode(data, type=Raised)
    line = _text(sent.line)
    message = _text(sent.message)
    details = f"{CODE} {sent.details.decode()}"
    # The plain error, for when nothing is rebuilt. TryAgain stands in for all classes in
    # SURELY_NOT, and keeps their promise that the command has not run.
    error: Any = TryAgain(message) if sent.is_retryable else ReplyError(line)

    # If rebuilding fails, the plain error will do. To raise on one node would make the nodes
    # differ.
    with contextlib.suppress(Exception):
        # `read_details` parses a client's error line, so we wrap the details in one. `read` is a
        # `Details`, or None if there is nothing to rebuild.
        read = read_details(ReplyError(details), unpack_object)[1] if is_awaited else None
        raised = read and _rebuild(read)
        if read and sent.is_wrapped:
            error = HandlerError(message)
            error.__cause__ = raised
            # The rebuilt cause may lack the attributes from which the original made its text.
            error._cause_text = read.text
        elif isinstance(raised, RaftException):
            error = raised if _reads_as(raised, line) else _with_text(raised, line, message)
        if type(error) in (HandlerError, ReplyError):  # other classes speak for themselves
            module, _ = msgspec.json.decode(sent.details, type=_Classes).classes[0]
            if _is_programs(module):
                mark_intended(error)
    vars(error)["_details"] = details if sent.is_shown else ""
    return error  # type: ignore[no-any-return]


@lru_cache(maxsize=256)
def _is_programs(module: str) -> bool:
    """Whether a module is the program's own. Only the statistics depend on this guess.

    The node that ran the write could tell by the traceback. We go by the packages of the machines.
    """
    return any(is_program(module, home) for home in _packages_of(Machine))


def _packages_of(machine: type[Machine]) -> Iterator[str]:
    yield package(machine.__module__)
    for subclass in machine.__subclasses__():
        yield from _packages_of(subclass)


def _rebuild(details: Details) -> BaseException:
    """Create the program's exception, with those attributes that this process can decode."""
    kinds = filter(None, (_find_exception(*names) for names in details.classes))
    raised = _new(kinds, details.args)
    details.restore(raised)
    return raised


def _new(kinds: Iterable[type[BaseException]], args: Any) -> BaseException:
    """An instance of the first class that needs no `__new__` or `__init__` of the program."""
    for kind in kinds:
        built_in: Any = next(base for base in kind.__mro__ if base.__module__ == "builtins")
        with contextlib.suppress(TypeError, ValueError):  # it needs what could not be sent
            error: BaseException = built_in.__new__(kind, *args)
            BaseException.__setattr__(error, "args", args)
            return error
    return Exception(*args)


def _reads_as(error: RaftException, line: str) -> bool:
    """Whether a rebuilt error gives clients the same line as the original did."""
    try:
        return error.wire() == line
    except Exception:
        return False


def _with_text(error: RaftException, line: str, message: str) -> Any:
    """A copy of an error whose text came from a class or an attribute that this node lacks."""
    members = {"__str__": lambda self: message, "wire": lambda self: line, "code": line.split()[0]}
    copy = _new([type(type(error).__name__, (type(error),), members)], error.args)
    vars(copy).update(vars(error))
    BaseException.__setattr__(copy, "__cause__", error.__cause__)
    return copy


def pack_object(value: Any) -> list[str]:
    """Encode an exception's attribute, such as an enum or a record, as module, class and value."""
    kind: Any = type(value)
    # Unlike `keep`, this lets a loss pass, since the alternative is to leave the attribute out.
    encoded = _form_of(kind).encoded(value, None, STORE, ENCODE)
    return [kind.__module__, kind.__qualname__, b64encode(encoded).decode()]


def unpack_object(packed: list[str], script: str = "") -> Any:
    """Reverse `pack_object`. `script` is a module that may stand in for the sender's `__main__`."""
    module, qualname, data = packed
    kind = imported_class(module, qualname) or imported_class(script, qualname)
    if kind is None:
        raise LookupError(qualname)
    return _form_of(kind).fetch(b64decode(data))


@lru_cache(maxsize=256)
def _form_of(kind: type) -> ValueType:
    return ValueType(kind, "an attribute")


def _find_exception(module: str, qualname: str) -> type[BaseException] | None:
    """An exception class that this process has already. Nothing is imported."""
    named = vars(sys.modules[module]).get(qualname) if module in sys.modules else None
    if isinstance(named, type) and issubclass(named, BaseException):
        return named

    # The class may be defined inside a function, or in a script that is `__main__` on only one of
    # the two nodes. The stand-ins that `_with_text` makes have the same name, and must not be taken
    # for it. They are recognized by having their own `wire`.
    known = subclasses_of(BaseException)
    alike = [cls for cls in known if cls.__qualname__ == qualname and "wire" not in vars(cls)]
    same = [cls for cls in alike if cls.__module__ == module]
    scripts = [cls for cls in alike if "__main__" in (module, cls.__module__)]
    candidates = same or scripts
    return candidates[-1] if candidates else None
