"""The exception hierarchy. Each class has the code word that a Redis client sees.

The class tells a caller what it may conclude, which matters most for writes. `TryAgain` and
`ClusterDown` guarantee that the command did not run. `Uncertain` means that it may have run.
All three are kinds of `Unavailable`. `InvariantError` means a bug in this package, and the process
that raised it must stop.

A request may return an error instead of raising it. A returned error is falsy, so that `if
node.request("setnx", ...)` does not mistake it for success. An error that was raised, or that a
program created itself, is truthy like any exception, because much code relies on `if error:`.
"""

import contextlib
import re
from collections.abc import Iterable, Iterator, Sequence
from functools import lru_cache
from types import MemberDescriptorType, TracebackType
from typing import Any, Final

_KEPT_CHANGES: Final = "; the changes that it had made were kept"


class RaftException(Exception):
    """Base of every error this package raises on purpose; `code` is its Redis code word."""

    code = "ERR"
    _is_value = False

    def __bool__(self) -> bool:
        return not self._is_value or self.__traceback__ is not None

    def wire(self) -> str:
        """The error line without the leading `-` and the CR LF. Line breaks become spaces."""
        text = f"{self.code} {text_of(self)}" if self.code else text_of(self)
        return text.replace("\r", " ").replace("\n", " ")


def printable(text: str) -> str:
    """Escape what a terminal or a log would act on or hide, and bytes that are not UTF-8."""
    return text if text.isprintable() else "".join(map(_printable, text))


def _printable(char: str) -> str:
    # French, Japanese, Persian and emoji need these spaces and joiners, which Python would escape.
    if char.isprintable() or char in "\xa0\u202f\u3000\u200c\u200d":
        return char
    is_byte = "\udc80" <= char <= "\udcff"
    return f"\\x{ord(char) & 0xFF:02x}" if is_byte else repr(char)[1:-1]


class NeedsServingThread(BaseException):
    """A read in its caller's thread must run again in the serving thread. Do not catch it."""


def own[ErrorT: RaftException](error: ErrorT, is_value: bool = False) -> ErrorT:
    """Copy an error for one caller.

    In an outage many callers get the same error, and each of them may raise it. With `is_value`,
    the copy is falsy until it is raised.
    """
    try:
        copy = type(error).__new__(type(error), *error.args)  # a subclass's __init__ may differ
    except TypeError:  # and so may its __new__
        copy = Exception.__new__(type(error))
    BaseException.__setattr__(copy, "args", error.args)  # it may be a frozen dataclass
    _copy_attributes(error, copy)
    copy.__dict__["_is_value"] = is_value
    BaseException.__setattr__(copy, "__cause__", error.__cause__)
    return copy


def _copy_attributes(source: BaseException, target: BaseException) -> None:
    target.__dict__.update(source.__dict__)
    for slot in _slots_of(type(source)):  # type: ignore[arg-type]  # a class is hashable
        with contextlib.suppress(AttributeError, TypeError):  # unset, read-only, or not in `target`
            if (value := slot.__get__(source)) is not None:
                slot.__set__(target, value)


@lru_cache(maxsize=1024)
def _slots_of(kind: type) -> list[MemberDescriptorType]:
    """The attributes that are not in `__dict__`, such as an OSError's `errno`."""
    members = (member for base in kind.__mro__[:-2] for member in vars(base).values())
    return [member for member in members if isinstance(member, MemberDescriptorType)]


def program_frames(traceback: TracebackType | None) -> TracebackType | None:
    """A traceback from its first frame outside this package; None if it has no such frame."""
    while traceback is not None:
        if not str(traceback.tb_frame.f_globals.get("__name__")).startswith("pyraft_fast."):
            break
        traceback = traceback.tb_next
    return traceback


class CommandError(RaftException):
    """The command is invalid: an unknown name, wrong arguments or a bad value."""


class WrongType(CommandError):
    """The key holds another kind of value (Redis: WRONGTYPE)."""

    code = "WRONGTYPE"

    def __init__(
        self, text: str = "Operation against a key holding the wrong kind of value"
    ) -> None:
        super().__init__(text)


class BusyKey(CommandError):
    """RESTORE of a key that already exists."""

    code = "BUSYKEY"


class Duplicate(CommandError):
    """A write would give two items the same fields in a unique index. It has changed nothing."""

    code = "DUPLICATE"
    index: str = ""  # its name in the machine
    key: Any = None  # of the item that has these fields already


class InvalidCursor(CommandError):
    """A page's cursor, or a position in a machine's changes, is malformed or does not fit.

    Such texts usually come from a request, so a web application answers this with 400.
    """


class BadPayload(CommandError):
    """A value in Redis' serialization format is damaged, or is not in that format."""


class NoScript(CommandError):
    """EVALSHA of a script that was never loaded or has been evicted."""

    code = "NOSCRIPT"


class NotBusy(CommandError):
    """SCRIPT KILL while no script is running."""

    code = "NOTBUSY"


class NoGroup(CommandError):
    """The stream or its consumer group does not exist."""

    code = "NOGROUP"


class BusyGroup(CommandError):
    """XGROUP CREATE of a group that already exists."""

    code = "BUSYGROUP"


class HandlerError(RaftException):
    """A command raised an exception. Its changes are undone.

    The caller's error is also an instance of that exception's class; see `with_class_of_cause`.

    Some classes cannot be rebuilt in the caller. pydantic's ValidationError arrives as a
    ValueError, and StopIteration and SystemExit as a plain HandlerError.

    A client or another web worker gets only attributes of up to 2 KiB that hold plain data, dates,
    decimals, UUIDs, enums or records, and none if together they exceed about 16 KiB. They can also
    be missing after a retry, so read them with a default. If a client's user has full permissions,
    `__cause__` has the traceback from the node.

    The node logs the first exception of each command, unless your program defines its class.
    """


def with_class_of_cause(error: RaftException) -> RaftException:
    """Copy an error for one caller. A HandlerError also takes on its cause's class and attributes.

    So both `except KeyError` and `except HandlerError` catch a handler's KeyError.
    """
    cause = error.__cause__
    if type(error) is not HandlerError or not isinstance(cause, Exception):
        return own(error)
    text = vars(error).get("_cause_text") or text_of(cause)  # a rebuilt cause may have lost it
    both = blend(HandlerError, str(error), type(cause).__mro__, cause.args, text)
    own_fields = dict(vars(both))
    _copy_attributes(cause, both)
    vars(both).update(own_fields)  # the cause may be a blended error too
    add_origin(both)
    both.__cause__ = cause
    return both


def text_of(error: BaseException) -> str:
    """`str(error)`, even if a program's `__str__` raises."""
    try:
        return str(error)
    except Exception, SystemExit:
        return "(no text)"


def failure_of_handler(name: str, cause: BaseException, has_changes: bool = False) -> HandlerError:
    """The error that a caller gets for an exception in the program's code."""
    text = f"handler {name!r} failed: {type(cause).__name__}: {text_of(cause)}"
    failure = HandlerError(text + _KEPT_CHANGES if has_changes else text)
    failure.__cause__ = cause
    return failure


def read_failure(message: str) -> tuple[str, str] | None:
    """The class's name and the text of the exception in such a message, or None for another."""
    found = re.fullmatch(r"handler '[^']*' failed: (\w+): (.*)", message)
    return None if found is None else (found[1], found[2])


def add_origin(error: RaftException) -> None:
    """Name the command in a note, if the error reads as the program wrote it."""
    message, fields = vars(error).get("_blend_message", ""), vars(error)
    if message.startswith("handler ") and message != str(error):
        origin = message.partition(" failed: ")[0]
        if message.endswith(_KEPT_CHANGES):
            origin += _KEPT_CHANGES
        fields["__notes__"] = [*fields.get("__notes__", ()), f"raised by {origin}"]


def blend(
    ours: type[RaftException],
    message: str,
    kinds: Iterable[type],
    args: Sequence[Any],
    text: str | None = None,
) -> RaftException:
    """An error that is an instance of `ours`, and of the first of `kinds` that allows it.

    It has the given `args`, and reads as `text`. Redis clients get `message`, which also stands in
    for a missing `text`. No `__init__` is called.
    """
    for kind in kinds:
        # A generator or coroutine that let StopIteration through would end, or raise RuntimeError.
        if issubclass(kind, _ENDS):
            break
        if issubclass(kind, Exception):
            with contextlib.suppress(Exception):  # a final class, or one that needs other `args`
                both = _blended(kind, ours)  # type: ignore[arg-type]  # a class is hashable
                error = both.__new__(both, *args)
                error.args = tuple(args)
                vars(error).update(_blend_message=message, _blend_text=text)
                return error
    return ours(message)


_ENDS: Final = (StopIteration, StopAsyncIteration)


@lru_cache(maxsize=1024)
def _blended(kind: type[Exception], ours: type[RaftException]) -> type[RaftException]:
    built_in: Any = next(base for base in kind.__mro__ if base.__module__ == "builtins")
    members = {
        "__module__": kind.__module__,
        "__qualname__": kind.__qualname__,
        "__new__": lambda cls, *args: built_in.__new__(cls, *args),
        "__setattr__": built_in.__setattr__,  # `kind` may be frozen
        "__str__": _blended_text,
        "__repr__": lambda self: kind.__name__ + repr(Exception(*self.args))[len("Exception") :],
        "__reduce__": lambda self: _reduce_blended(self, ours, kind),
        # `kind` may have a `code` of its own.
        "wire": lambda self: ours(vars(self).get("_blend_message") or str(self)).wire(),
    }
    return type(kind.__name__, (ours,) if issubclass(ours, kind) else (kind, ours), members)


def _blended_text(error: RaftException) -> str:
    text = vars(error).get("_blend_text")
    if text is None:
        text = vars(error).get("_blend_message") or Exception.__str__(error)
    return str(text)


def _reduce_blended(error: RaftException, ours: type[RaftException], kind: type) -> tuple[Any, ...]:
    """pickle cannot find a blended class by name, so it gets the parts that it can find."""
    kinds = [cls for cls in kind.__mro__ if "<locals>" not in cls.__qualname__]
    slots = [slot.__name__ for slot in _slots_of(kind)]
    state = {name: one for name in slots if (one := getattr(error, name, None)) is not None}
    return blend, (ours, str(error), kinds, error.args), state | vars(error)


class ProtocolError(RaftException):
    """A client or peer violated the protocol. Its connection gets this error and is closed."""


class ReplyError(RaftException):
    """An error reply from the other end of a connection.

    The message is the line as received. `code` is its first word, if any.
    """

    _is_value = True

    def __init__(self, text: str = "") -> None:
        super().__init__(text)
        self.code = text.partition(" ")[0]

    def wire(self) -> str:
        """The line as received. Line breaks become spaces."""
        return str(self).replace("\r", " ").replace("\n", " ")


class ExecAbort(RaftException):
    """EXEC of a transaction in which a command was refused."""

    code = "EXECABORT"


class NoProto(RaftException):
    """HELLO asked for a protocol version other than 2 or 3."""

    code = "NOPROTO"


class NoAuth(RaftException):
    """The connection has not authenticated."""

    code = "NOAUTH"


class Denied(RaftException):
    """Protected mode refuses clients on other hosts."""

    code = "DENIED"


class WrongPass(RaftException):
    """The password is wrong, or none is configured."""

    code = "WRONGPASS"


class NoPerm(RaftException):
    """The user may not run this command, or not with these keys or channels."""

    code = "NOPERM"


class Unavailable(RaftException):
    """The cluster cannot serve a command now, though nothing is wrong with the command.

    This is what a web application answers with 503. Only after `Uncertain` may it have run.
    """


class Loading(Unavailable):
    """The node is still loading its state. The command did not run."""

    code = "LOADING"


class OutOfMemory(Unavailable):
    """The node is out of memory. The command did not run."""

    code = "OOM"


class TryAgain(Unavailable):
    """Leadership is changing or a limit was reached. The command did not run."""

    code = "TRYAGAIN"


class ClusterDown(Unavailable):
    """No leader is known or no majority is reachable. The command did not run."""

    code = "CLUSTERDOWN"


class Moved(RaftException):
    """The key's slot is served at the address in the message; the command did not happen."""

    code = "MOVED"


class Ask(RaftException):
    """This one command must go to the address in the message; it did not happen."""

    code = "ASK"


class CrossSlot(CommandError):
    """In a cluster of several groups, the keys of a command must be in one slot."""

    code = "CROSSSLOT"

    def __init__(self, text: str = "Keys in request don't hash to the same slot") -> None:
        super().__init__(text)


class NoQuorum(ClusterDown):
    """SENTINEL CKQUORUM while no majority is reachable."""

    code = "NOQUORUM"


SURELY_NOT: Final = (ClusterDown, Loading, TryAgain)  # these guarantee that the command did not run


class Uncertain(Unavailable):
    """The command may have run, or may still run.

    After a call without retries, the write may still happen even if a read misses it, so repeat it
    only if it is harmless to run twice. Once a client or `node.retrying` has timed out, the write
    can no longer happen, and a read tells whether it did.
    """

    code = "UNCERTAIN"


class NoAnswer(Uncertain, TimeoutError):
    """The caller's timeout expired. The answer may still arrive.

    `call.get(5)` raises this without ending the call, which may just have taken a job. Call `get`
    again to receive that job, or give up with `call.cancel()`.
    """


class TooLate(Unavailable):
    """A write arrived after its client's deadline. It did not run and never will."""

    code = "TOOLATE"


class Forgotten(Uncertain):
    """A write was retried after its answer had been discarded. It may have run earlier."""

    code = "FORGOTTEN"


class MembershipError(RaftException):
    """A membership change is refused; the message says why and what to do."""


class ConfigError(RaftException):
    """A flag or setting is invalid. The command line exits with status 2."""


class StartError(RaftException):
    """The node cannot start here (port in use, folder locked or unwritable); exit status 1."""


class RunsTwice(StartError):
    """The same node is also running at another address. The message names both."""

    code = "TWICE"


class StorageError(RaftException):
    """The named file cannot be read or written.

    `errno` is the operating system's error number, or None if the error has another cause.
    """

    def __init__(self, text: str = "", errno: int | None = None) -> None:
        super().__init__(text)
        self.errno = errno


class DamagedFile(StorageError):
    """Acknowledged data in a file are corrupt, so the node must stop."""


class NewerFile(StorageError):
    """The file is intact, but was written by a newer release."""


class LostEntries(RaftException):
    """A majority has lost entries that this node knows to be committed, so it must stop.

    This can happen with the weaker sync modes, or when old copies of files are restored.
    """


class LostVote(RaftException):
    """One term has two leaders: a node has forgotten its vote or is running twice."""


class SnapshotError(StorageError):
    """A value cannot be put into a snapshot; the message names its key. The log is kept."""


class InvariantError(RaftException):
    """A bug in this package. The process stops, and the message shows the relevant state."""


def mark_fatal(error: BaseException) -> None:
    """Note that an exception has escaped from the node's own code, which it left half done."""
    vars(error)["_is_fatal"] = True


@contextlib.contextmanager
def fatal_errors() -> Iterator[None]:
    """Call `mark_fatal` for any exception that leaves the block."""
    try:
        yield
    except Exception as error:
        mark_fatal(error)
        raise


def is_fatal(error: BaseException) -> bool:
    """Whether `mark_fatal` was called for an exception."""
    return "_is_fatal" in vars(error)


def broken(rule: str, *facts: object) -> InvariantError:
    """Build the error for a violated `rule`. See also `check`."""
    shown = ", ".join(repr(fact) for fact in facts)
    return InvariantError(f"invariant broken: {rule} ({shown})")


def check(condition: object, rule: str, *facts: object) -> None:
    """Raise InvariantError with `rule` and `facts` unless `condition` holds.

    Unlike `assert`, this cannot be switched off.
    """
    if not condition:
        raise broken(rule, *facts)
