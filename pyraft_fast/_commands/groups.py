"""How a command behaves in a cluster with several groups, and what it may use of `Gate.router`.

`_server.groups` implements and documents both. It imports this package, so we cannot import it.
"""

from collections.abc import Callable
from dataclasses import dataclass
from typing import Any, Protocol

from pyraft_fast._store.words import Words
from pyraft_fast.future import Future


@dataclass(frozen=True, slots=True)
class Grouping:
    """The part of a spec that slot checks and slot moves read."""

    has_slot: bool = True  # its keys decide which group runs it
    refusal: Callable[[Words], str] | None = None  # why a call cannot run with groups, or ""
    keyspace: str = ""  # what it does to a whole database; see `_server.groups.slot_checks`
    repeatable: bool = False  # it uses one key, and depends only on its value and on the clocks
    effects: Callable[[Words, list[Any], Any], Any] | None = None  # otherwise; see `effects`


def not_in_groups(words: Words) -> str:
    """The `refusal` of a command that never works with several groups."""
    return f"{str(words[0]).upper()} is not allowed in cluster mode"


class GroupState(Protocol):
    """The replicated `State` of this node's group."""

    @property
    def number(self) -> int:
        """The group's number."""


class SiblingNodes(Protocol):
    """`Siblings`: the nodes of the other groups that `--groups` runs on this host."""

    def check_stop(self) -> Future: ...
    def load_users(self) -> Future: ...
    def groups_with(self, nid: str) -> list[int]: ...
    def remove(self, nid: str) -> Future: ...
