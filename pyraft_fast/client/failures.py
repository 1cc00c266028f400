"""Maps error replies to exception classes: ours, or the program's own."""

from __future__ import annotations

import sys
from collections.abc import Iterable, Iterator, Mapping
from typing import Final

from pyraft_fast import errors
from pyraft_fast.errors import CommandError, ConfigError, RaftException, ReplyError

Failures = Mapping[str, type[RaftException]]


def _ours() -> dict[str, type[RaftException]]:
    """Our classes that have a code word of their own."""
    known: dict[str, type[RaftException]] = {}
    for one in vars(errors).values():
        if isinstance(one, type) and issubclass(one, RaftException) and "code" in vars(one):
            known[one.code] = one
    del known[errors.Ask.code], known[errors.Moved.code]  # programs may use these codes, too
    return {**known, RaftException.code: CommandError}


OURS: Final = _ours()


def failures_with(own: Iterable[type[RaftException]]) -> Failures:
    """Our classes and the given ones, by code. Raises ConfigError if one reuses a code of ours."""
    known = dict(OURS)
    for one in own:
        if not (isinstance(one, type) and issubclass(one, RaftException)):
            raise ConfigError(f"{one!r} is not a subclass of RaftException")
        if one.code in OURS:
            raise ConfigError(
                f"{one.__name__} needs a code of its own: {one.code!r} is one of ours"
            )
        known[one.code] = one
    return known


def failure_of(reply: ReplyError, known: Failures, module: str = "") -> RaftException:
    """Turn an error reply into an exception. Without a class for its code it stays a ReplyError.

    `module` is where the machine that replied is defined.
    """
    kind = known.get(reply.code) or _find_class(reply.code, module)
    if kind is None:
        return ReplyError(str(reply))
    if kind.__str__ is not RaftException.__str__:  # it may need attributes that were not sent
        kind = type(kind.__name__, (kind,), {"__str__": RaftException.__str__})
    # Skip `__init__`, which may take other arguments than the message.
    return kind.__new__(kind, str(reply)[len(reply.code) + 1 :])


def _find_class(code: str, module: str) -> type[RaftException] | None:
    """The imported class that declares this code. If there are several, the one in `module`."""
    found = {one for one in _subclasses(RaftException) if vars(one).get("code") == code}
    if len(found) > 1:
        found -= {errors.Ask, errors.Moved}
    if len(found) > 1:
        home = sys.modules.get(module)
        found = {one for one in found if getattr(home, one.__name__, None) is one}
    return found.pop() if len(found) == 1 else None


def _subclasses(kind: type[RaftException]) -> Iterator[type[RaftException]]:
    for one in kind.__subclasses__():
        yield one
        yield from _subclasses(one)
