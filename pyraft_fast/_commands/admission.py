"""The states of a node and of a connection in which a command may run. The `gate` checks them."""

from collections.abc import Callable
from dataclasses import dataclass
from typing import Any

from pyraft_fast._store.words import Handler


@dataclass(frozen=True, slots=True)
class Admission:
    """The part of a spec that says when the command may run."""

    at_once: bool = False  # it need not wait for the connection's earlier commands
    in_multi: bool = False  # inside MULTI it runs at once, instead of being queued
    inline: bool = False  # it is local but answers at once, so a transaction may queue it
    before_auth: bool = False  # without a password
    harmless: bool = False  # before the node knows the current users
    leaderless: bool = False  # likewise, but only if the node cannot reach a leader
    before_joining: bool = False  # before the node's group has joined its cluster
    needs_data: bool = False  # not while data are loading, although it is no read or write
    gives_way: bool = False  # to a program's handler of the same name
    is_internal: bool = False  # only the program may call it
    grows: bool | Handler = True  # whether it may need more memory; see `growth`
    prepare: Callable[[list[Any]], None] | None = None  # see `gate.GatedCommand`
