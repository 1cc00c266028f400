"""The `@version` decorator for a program's plain write handlers. A machine's writes need none.

Use it when a handler's behaviour changes. Declare the new version and keep the old function for a
while, so that the command stays available during a rolling upgrade:

    def price(node, words): ...                       # version 1 by default

    @version(2, earlier={1: price_1})                 # in the next release of the program
    def price(node, words): ...

All nodes run version 1 until all of them have version 2. You can delete `price_1` once no log has
an entry for it. `raft_versions_needed` in INFO lists the versions that are still needed.
"""

from collections.abc import Callable, Mapping
from dataclasses import replace
from typing import Any

from pyraft_fast._commands.declarations import DeclaredVersion, declare, declared
from pyraft_fast._commands.handlers.signatures import taking_words

Own = Callable[..., Any]  # a user's handler


def version[HandlerT: Own](
    number: int, earlier: Mapping[int, Own] | None = None
) -> Callable[[HandlerT], HandlerT]:
    """Declare a write handler's version. `earlier` maps older versions to their functions.

    Nodes then compare this number instead of the code, and code without a number is version 1. The
    cluster runs the highest version that all nodes have, which `pyraft-fast versions` shows.

    If an edit does not change what the handler stores, as when you rename a variable, just put
    `@raft.version(1)` above it, or keep the number that it has.

    Raises TypeError for an invalid version.
    """
    functions = dict(earlier or {})
    if type(number) is not int or number < 1:
        raise TypeError(f"a version is a positive integer, not {number!r}")
    for old, function in functions.items():
        if type(old) is not int or not 0 < old < number or not callable(function):
            raise TypeError(
                f"earlier versions are a dict of numbers below {number} and functions, not "
                f"{old!r}: {function!r}"
            )
        functions[old] = taking_words(function)

    def decorate(handler: HandlerT) -> HandlerT:
        declare(handler, replace(declared(handler), stated=DeclaredVersion(number, functions)))
        return handler

    return decorate
