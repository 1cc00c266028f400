"""How a program's exception travels to our own client: its classes, attributes and traceback.

A connection asks for this with `CLIENT SETINFO ERRORS DETAILED`. It then gets such an error as
`-RAFT.RAISED {...}`, with the usual error line inside the JSON. The details are names and
plain values, and reading them imports nothing. Enums and records go through an `ObjectCodec`.
"""

import contextlib
import linecache
import sys
import traceback
from collections.abc import Callable, Iterator
from datetime import date, datetime, timedelta
from decimal import Decimal
from types import ModuleType
from typing import Any, Final
from uuid import UUID

import msgspec

from pyraft_fast.errors import HandlerError, RaftException, ReplyError, program_frames, text_of
from pyraft_fast.protocol._answers import RawReply

CODE: Final = "RAFT.RAISED"
DETAILS_BYTES_MAX: Final = 16 * 1024  # beyond that, only the error line is sent
VALUE_BYTES_MAX: Final = 2048  # of one attribute, or of all `args`
OBJECTS_BYTES_MAX: Final = 8 * 1024  # of one attribute with enums or records in it
TRACEBACK_LENGTH_MAX: Final = 4096  # its end is kept
CAUSES_MAX: Final = 3
OBJECT: Final = "object"  # in place of a type's name
ITEMS_MAX: Final = 256  # in a list or dict
DEPTH_MAX: Final = 4
FRAMES_MAX: Final = 20  # the innermost
BUILT_IN_FIELDS: Final = {  # these classes keep them outside `__dict__`
    OSError: ("errno", "strerror", "filename"),
    UnicodeError: ("encoding", "object", "start", "end", "reason"),
}
SCALARS: Final = {kind.__name__: kind for kind in (bytes, date, datetime, timedelta, Decimal, UUID)}
CONTAINERS: Final[dict[str, Callable[[Any], Any]]] = {
    kind.__name__: kind for kind in (list, tuple, set, frozenset, dict)
}

# Turns an enum member or a record into JSON's terms, or back. It may raise anything.
type ObjectCodec = Callable[[Any], Any]


class Details(msgspec.Struct):
    """What a client learns about an exception."""

    line: str  # what other clients get
    classes: list[tuple[str, str]]  # module and name of its class, and then of each base
    args: Any
    attributes: dict[str, Any]
    frames: list[tuple[str, int, str]]  # file, line and function
    text: str | None = None  # what `str` gave; old logs lack this field and those below
    objects: dict[str, Any] = {}  # the attributes, or "args", that have enums or records in them
    traceback: str = ""

    def restore(self, error: BaseException) -> None:
        """Give an exception these attributes, and a cause that shows where it was raised."""
        for name, value in self.attributes.items():
            with contextlib.suppress(AttributeError, TypeError):  # read-only here
                BaseException.__setattr__(error, name, value)
        if self.traceback:
            cause = RemoteTraceback(f"the command failed on the node at:\n{self.traceback}")
            BaseException.__setattr__(error, "__cause__", cause)
        elif self.frames:
            BaseException.__setattr__(error, "__cause__", RemoteTraceback.at(self.frames))


class RemoteTraceback(Exception):
    """The cause of an error from another process. Its message says where that was raised."""

    @classmethod
    def at(cls, frames: list[tuple[str, int, str]]) -> RemoteTraceback:
        """For the frames in `Details`."""
        lines = (f'  File "{file}", line {line}, in {name}' for file, line, name in frames)
        return cls("\n".join(["the command failed on the node at:", *lines]))


def with_details(reply: Any, shows_traceback: bool) -> Any:
    """The reply for a connection that has asked for details."""
    details = ""
    if isinstance(reply, ReplyError) and reply.code == CODE:
        details = str(reply)
    elif isinstance(reply, RaftException):
        details = details_of(reply)
    elif type(reply) is RawReply:
        details = reply.details
    if not details:
        return reply
    return ReplyError(details if shows_traceback else _without_traceback(details))


def _without_traceback(line: str) -> str:
    """The node's paths and source lines are not for every user who may call a command."""
    try:
        details = msgspec.json.decode(line[len(CODE) :], type=Details)
    except msgspec.DecodeError, UnicodeError, RecursionError:  # a script can return any error
        return line
    details.frames = []
    details.traceback = ""
    return f"{CODE} {msgspec.json.encode(details).decode()}"


def details_of(error: RaftException, pack_object: ObjectCodec | None = None) -> str:
    """The detailed error line for an exception of the program; "" for one of our own."""
    if "_details" in vars(error):  # it was raised on another node
        return str(vars(error)["_details"])
    cause = error.__cause__
    raised = cause if type(error) is HandlerError and cause is not None else error
    frames = program_frames(raised.__traceback__)
    if raised is error and frames is None and type(error).__module__.startswith("pyraft_fast."):
        return ""
    try:
        details = describe(error.wire(), raised, pack_object)
        text = msgspec.json.encode(details)
        if len(text) > DETAILS_BYTES_MAX:
            text = msgspec.json.encode(msgspec.structs.replace(details, objects={}, traceback=""))
    except Exception:  # the program's class may do anything, and no write must fail for it
        return ""
    return f"{CODE} {text.decode()}" if len(text) <= DETAILS_BYTES_MAX else ""


def describe(line: str, raised: BaseException, pack_object: ObjectCodec | None = None) -> Details:
    """The details of an exception, for which other clients get `line`."""
    frames = program_frames(raised.__traceback__)
    fields = dict(vars(raised))
    for kind, names in BUILT_IN_FIELDS.items():
        if isinstance(raised, kind):
            fields.update((name, one) for name in names if (one := getattr(raised, name, None)))
    fields.pop("_is_value", None)
    attributes = {}
    objects = {}
    for name, value in (*fields.items(), ("args", raised.args)):
        plain = _pack_small(value)
        if plain is not None:
            attributes[name] = plain
        if pack_object is not None:
            exact = _pack_small(value, pack_object)
            if exact is not None and msgspec.json.encode(exact) != msgspec.json.encode(plain):
                objects[name] = exact
    args = attributes.pop("args", None)
    places = [
        (frame.f_code.co_filename, number or 0, frame.f_code.co_name)
        for frame, number in traceback.walk_tb(frames)
    ]
    text = text_of(raised).encode(errors="backslashreplace").decode()  # JSON takes no surrogates
    return Details(
        line,
        [(str(cls.__module__), cls.__qualname__) for cls in type(raised).__mro__[:-1]],
        args or _pack((text,), 0, None),
        attributes,
        places[-FRAMES_MAX:],
        text if len(text) <= VALUE_BYTES_MAX else None,
        objects,
        _traceback_text(raised) if places else "",
    )


def _traceback_text(raised: BaseException) -> str:
    """The program's lines that led to an exception, after those of its causes.

    The standard library's text takes ten times as long, since it parses each line to mark a column.
    """
    parts: list[str] = []
    error: BaseException | None = raised
    while error is not None and len(parts) <= CAUSES_MAX:
        lines = []
        for frame, number in traceback.walk_tb(program_frames(error.__traceback__)):
            code = frame.f_code
            lines.append(f'  File "{code.co_filename}", line {number}, in {code.co_name}')
            if source := linecache.getline(code.co_filename, number or 0).strip():
                lines.append(f"    {source}")
        ending = f"{type(error).__qualname__}: {text_of(error)[:VALUE_BYTES_MAX]}"
        parts.append("\n".join([*lines[-2 * FRAMES_MAX :], ending]))
        has_cause = error.__cause__ is not None or error.__suppress_context__
        error = error.__cause__ if has_cause else error.__context__
    text = "\n\nThat exception led to this one:\n\n".join(reversed(parts))
    return text[-TRACEBACK_LENGTH_MAX:].encode(errors="backslashreplace").decode()


def _pack_small(value: Any, pack_object: ObjectCodec | None = None) -> Any:
    """Like `_pack`, but None for a value that is too large or of another type."""
    bytes_max = VALUE_BYTES_MAX if pack_object is None else OBJECTS_BYTES_MAX
    with contextlib.suppress(Exception):
        packed = _pack(value, 0, pack_object)
        if len(msgspec.json.encode(packed)) <= bytes_max:
            return packed
    return None


def _pack(value: Any, depth: int, pack_object: ObjectCodec | None) -> Any:
    """A value as [type, data], in terms of JSON. Raises TypeError."""
    kind: Any = type(value)
    name = kind.__name__
    if SCALARS.get(name) is kind:
        return [name, value]
    if pack_object is not None and kind.__module__ != "builtins":
        return [OBJECT, pack_object(value)]
    if value is None or isinstance(value, (str, int, float)):
        return ["", value]
    if CONTAINERS.get(name) is not kind or len(value) > ITEMS_MAX or depth > DEPTH_MAX:
        raise TypeError(name)
    items = value.items() if name == "dict" else value
    return [name, [_pack(item, depth + 1, pack_object) for item in items]]


def _unpack(packed: Any, unpack_object: ObjectCodec | None = None) -> Any:
    name, data = packed
    if name in CONTAINERS:
        return CONTAINERS[name](_unpack(item, unpack_object) for item in data)
    if name == OBJECT and unpack_object is not None:
        return unpack_object(data)
    return msgspec.convert(data, SCALARS[name]) if name else data


def read_details(
    reply: ReplyError, unpack_object: ObjectCodec | None = None
) -> tuple[ReplyError, Details | None]:
    """Split an error reply into the usual one and its details, if it has any."""
    if reply.code != CODE:
        return reply, None
    try:
        details = msgspec.json.decode(str(reply)[len(CODE) :], type=Details)
        details.args = tuple(_unpack(details.args))
        details.attributes = {
            name: _unpack(attribute) for name, attribute in details.attributes.items()
        }
    except msgspec.DecodeError, LookupError, TypeError, ValueError, RecursionError:
        return reply, None
    for name, packed in details.objects.items():
        with contextlib.suppress(Exception):  # this program lacks a class, or has another
            value = _unpack(packed, unpack_object)
            if name == "args":
                details.args = tuple(value)
            else:
                details.attributes[name] = value
    return ReplyError(details.line), details


def imported_class(module: str, qualname: str) -> type | None:
    """The class of this name, if this process has imported it. Nothing is imported here."""
    found: Any = sys.modules.get(module)
    for part in qualname.split("."):  # without `getattr`, since a module's `__getattr__` may import
        found = vars(found).get(part) if isinstance(found, (ModuleType, type)) else None
    return found if isinstance(found, type) else None


def subclasses_of[ErrorT: BaseException](kind: type[ErrorT]) -> Iterator[type[ErrorT]]:
    """All classes that extend an exception class, directly or not."""
    for subclass in type.__subclasses__(kind):
        yield subclass
        yield from subclasses_of(subclass)
