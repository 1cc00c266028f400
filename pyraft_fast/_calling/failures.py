"""Rebuilds an exception from an error reply, so that `except KeyError` works across processes.

A reply is one line that begins with a code word. That usually selects the class:

    TRYAGAIN ...    our TryAgain
    SOLDOUT ...     the program's subclass of RaftException with `code = "SOLDOUT"`
    ERR ...         CommandError, unless the text says that the program's code has raised

If the program has raised, say, a KeyError, `errors.blend` makes an exception that is both a
KeyError and our HandlerError, so the caller may catch either. A reply for a Python caller may also
carry *details*: the exception's classes, arguments, attributes and traceback.

Replies come from the network. So we use only classes that the program has imported, if only
lazily, and do not call their `__init__`.
"""

import contextlib
import sys
from collections.abc import Iterable, Mapping
from importlib import import_module
from typing import Any, Final

from pyraft_fast import errors
from pyraft_fast._base.refusals import read_refusal
from pyraft_fast.errors import (
    CommandError,
    ConfigError,
    HandlerError,
    RaftException,
    ReplyError,
    add_origin,
    blend,
    read_failure,
)
from pyraft_fast.protocol._failures import Details, imported_class, read_details, subclasses_of
from pyraft_fast.protocol._failures import RemoteTraceback as RemoteTraceback
lazy from pyraft_fast.machines._execution.raised import unpack_object

Failures = Mapping[str, Any]  # classes by code, or by "class NAME" if they are not RaftExceptions


class HandlerFailed(HandlerError, CommandError):
    """A handler's exception as a client gets it.

    It is also a CommandError, so that a client catches every ERR reply with that one class.
    """


def _ours() -> dict[str, type[RaftException]]:
    """Map our code words to their classes. The default code, ERR, gives CommandError."""
    known: dict[str, type[RaftException]] = {}
    for value in vars(errors).values():
        if isinstance(value, type) and issubclass(value, RaftException) and "code" in vars(value):
            known[value.code] = value

    # ASK and MOVED are Redis Cluster's redirections. Leaving them out lets a program use these
    # codes for its own errors.
    del known[errors.Ask.code], known[errors.Moved.code]
    return {**known, RaftException.code: CommandError}


OURS: Final = _ours()


def failures_with(own: Iterable[type[Exception]]) -> Failures:
    """Return a table of our classes and the program's. Raises ConfigError if one is unusable."""
    failures: dict[str, type[Exception]] = dict(OURS)
    for given in own:
        if not (isinstance(given, type) and issubclass(given, Exception)):
            raise ConfigError(f"{given!r} is not a subclass of Exception")
        if not issubclass(given, RaftException):
            failures[f"class {given.__name__}"] = given
        elif given.code in OURS:
            raise ConfigError(
                f"{given.__name__} needs a code of its own: {given.code!r} is one of ours"
            )
        else:
            failures[given.code] = given
    return failures


def failure_of(
    reply: ReplyError,
    known: Failures,
    module: str = "",
    is_own_program: bool = False,
) -> RaftException:
    """Turn an error reply into an exception. Without a class for its code it stays a ReplyError.

    `module` is where the machine that replied is defined. With `is_own_program`, the reply is for
    another worker of the node's program, which must get the same class as if the node ran in
    its own process. `known` is a table from `failures_with`, or `OURS`.
    """
    # A few of our errors, such as UnknownCommand, share their code and are known by their text.
    refusal = read_refusal(reply)
    if refusal is not None:
        return refusal

    # Split off the details, and then the code word and the space after it. An attribute may hold an
    # object of the program, whose class is also looked for in `module`, as in `_classes`.
    reply, details = _read_details(reply, module)
    message = str(reply)[len(reply.code) + 1 :]

    # The code word gives one class. The details may name the original class, and then its bases.
    kind: Any = known.get(reply.code) or _find_class(reply.code, module)
    originals = [] if details is None else _classes(details.classes, known, module)
    if kind is None and is_own_program:
        # `_find_class` may give up if several classes declare the code, as when the program keeps
        # an earlier version's copy. A worker runs the node's program, so the details can decide.
        kind = next((one for one in originals if getattr(one, "code", "") == reply.code), None)
    if kind is None:
        return ReplyError(str(reply))

    raised = read_failure(message) if kind is CommandError else None

    # `blend` takes our class, its message, the candidates for the program's class, the exception's
    # `args`, and optionally the text that `str` should give.
    is_other_class = bool(originals) and not issubclass(kind, originals[0])
    if raised is not None:
        # The program has raised an ordinary exception. Without details, we know only its name.
        name, text = raised
        base = HandlerError if is_own_program else HandlerFailed
        if details is None:
            originals = _classes([("builtins", name)], known, module)
            error = blend(base, message, originals, [text], text)
        else:
            text = text if details.text is None else details.text
            error = blend(base, message, originals, details.args, text)
    elif details is not None and is_other_class and kind.code in OURS:
        # The program has raised a class of its own with one of our codes, such as a subclass of
        # TryAgain. The code alone would give our class, and `except` for the subclass would miss.
        error = blend(kind, message, originals, details.args)
    else:
        error = _instantiate(kind, message)

    if details is not None:
        _restore(error, details)
    add_origin(error)  # a note that names the handler, if the text no longer does
    return error


def _instantiate(kind: type[RaftException], message: str) -> RaftException:
    """Make an exception without calling its `__init__`, which may take other arguments."""
    if kind.__str__ is not RaftException.__str__:
        # The class's own `__str__` may need attributes that were not sent.
        kind = type(kind.__name__, (kind,), {"__str__": RaftException.__str__})
    return kind.__new__(kind, message)


def _restore(error: RaftException, details: Details) -> None:
    """Restore an error's details, but let no reply replace its methods or Python's own fields.

    The attributes that begin with `_blend` are protected too, since `blend` keeps its state there.
    """
    notes = details.attributes.get("__notes__")
    details.attributes = {
        name: value
        for name, value in details.attributes.items()
        if not name.startswith(("__", "_blend")) and not callable(getattr(type(error), name, None))
    }
    details.restore(error)
    if isinstance(notes, list):
        vars(error)["__notes__"] = [*map(str, notes)]


def _classes(names: Iterable[tuple[str, str]], known: Failures, module: str) -> list[type]:
    """The exception classes among these (module, name) that the program has imported.

    Each name gives at most one class: from `known`, or else from its own module, or else from the
    machine's `module`. The last stands in for a module that goes by another name in the node's
    process, as `__main__` does.
    """
    found = []
    for home, name in names:
        choices = known.get(f"class {name}"), _lookup(home, name), _lookup(module, name)
        found += [choice for choice in choices if choice is not None][:1]
    return found


def _read_details(reply: ReplyError, script: str) -> tuple[ReplyError, Details | None]:
    """Like `read_details`, but load the classes that the program imports lazily."""

    def unpack(packed: list[str]) -> Any:
        _load_if_lazy(*packed[:2])
        return unpack_object(packed, script)

    line, details = read_details(reply, unpack)
    count = len(sys.modules)
    for module, qualname in () if details is None else details.classes:
        _load_if_lazy(module, qualname)
    # The classes of the attributes may have come with that of the exception.
    return (line, details) if len(sys.modules) == count else read_details(reply, unpack)


def _load_if_lazy(module: str, qualname: str) -> None:
    """Run the program's lazy imports that may lead to a class.

    Python would do that only at `except TooLittle`, when the exception has been made without it.
    For shop.errors.TooLittle, they are those of `shop`, of `shop.errors`, and of the name
    `TooLittle` from any module. A reply cannot make us import anything else.
    """
    if module in sys.modules:
        return
    for lazy in sorted(sys.lazy_modules):
        holder, _, name = lazy.rpartition(".")
        # If an import fails, the caller gets the nearest base class, as for any unknown class.
        with contextlib.suppress(Exception):
            if f"{module}.".startswith(f"{lazy}."):
                import_module(lazy)
            elif holder and name == qualname.partition(".")[0]:
                getattr(import_module(holder), name)


def _lookup(module: str, name: str) -> type | None:
    found = imported_class(module, name)
    return found if found is not None and issubclass(found, Exception) else None


def _find_class(code: str, module: str) -> type[RaftException] | None:
    """The imported class that declares this code. If there are several, the one in `module`."""
    found = {cls for cls in subclasses_of(RaftException) if vars(cls).get("code") == code}

    # A program may use the codes ASK and MOVED for its own errors, and then its class wins.
    if len(found) > 1:
        found -= {errors.Ask, errors.Moved}
    if len(found) > 1:
        home = sys.modules.get(module)
        found = {cls for cls in found if getattr(home, cls.__name__, None) is cls}
    return found.pop() if len(found) == 1 else None
