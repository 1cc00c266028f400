"""The names by which callers *pin* a machine's command to a version.

    orders.add          from a Redis client, for whichever version is in charge
    orders.add@2        from a Python caller, who means what version 2 means
    orders.add@2/text   from a Redis client that has sent ORDERS.ADD@2

Python callers send data, with the stored names of fields. Redis clients send text, and get their
answers without secrets. Only the receiving node knows which it has heard from, so it adds the mark
TEXT, which travels with the call to the node that runs it.
"""

from typing import Any, Final

from pyraft_fast._commands.envelope import COMMAND_AT, is_wrapped
from pyraft_fast._store.agreement import unpinned

TEXT: Final = "/text"


def pinned_version(name: str) -> int:
    """The version that a call expects, or 0 if it names none."""
    return int(name.partition("@")[2].partition("/")[0] or 0)


def is_typed(name: str) -> bool:
    """Whether a call by this name comes from a Python caller."""
    return "@" in name and "/" not in name


def mark_as_text(words: list[Any]) -> None:
    """Mark a Redis client's command if it is a pinned call, even inside RAFT.ONCE."""
    at = COMMAND_AT if is_wrapped(words) else 0
    name = str(words[at])
    if is_typed(name) and unpinned(name) != name:
        words[at] = name + TEXT
