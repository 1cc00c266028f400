"""Keeps clients out until this node knows the cluster's newest users.

Users are replicated state, so a node knows them only when it has caught up with the log. Until then
no client can write, or change the cluster. Operators must still be able to inspect a node that
replays a long log or finds no majority. For that the node keeps a copy of the users in a file.
"""

from __future__ import annotations

from typing import Final

from pyraft_fast.storage.small import SMALL_BYTES_MAX, read_small, write_small
from pyraft_fast.worker.acl.users import Users
from pyraft_fast.worker.words import Words

# These neither show nor change data.
HARMLESS: Final = frozenset(
    {"auth", "command", "echo", "hello", "info", "ping", "quit", "reset", "role", "time"}
    | {"client|getname", "client|id", "client|setinfo", "client|setname", "raft|info"}
)
# A node that reaches no leader cannot learn more, so it also runs what concerns itself alone.
LOCAL: Final = HARMLESS | frozenset(
    {"cluster", "config", "getlog", "latency", "select", "sentinel", "shutdown", "slowlog"}
    | {"client|consistency", "client|info", "client|list", "raft|log"}
)


class Door:
    """Decides what clients may run while the users may be out of date. Loop thread only."""

    def __init__(self, users: Users, path: str) -> None:
        self._users = users
        self._path = path
        self._cluster = 0
        self._has_copy = False
        self._is_outdated = False  # the users have changed since the copy was saved

    def begin(self, cluster: int) -> None:
        """The node starts: use the saved copy, if it belongs to this cluster."""
        match read_small(self._path):
            case [saved, dict(rules)] if saved == cluster:
                self._has_copy = True
                self._users.pin(rules)
            case [saved, None] if saved == cluster:
                self._is_outdated = True

    def allows(self, words: Words, has_leader: bool, is_local_read: bool = False) -> bool:
        """Whether a command may run under the users as this node last knew them."""
        if self._is_outdated:
            return False
        names = {str(words[0]).lower(), "|".join(map(str, words[:2])).lower()}
        if has_leader:
            return self._has_copy and bool(names & HARMLESS)
        return is_local_read or bool(names & LOCAL)

    def open(self, cluster: int) -> None:
        """The node has caught up: go by the users in the log from now on."""
        self._cluster, self._has_copy, self._is_outdated = cluster, True, True
        self._users.pin(None)
        self._users.are_current.set()
        self.save()

    def users_changed(self) -> None:
        """Void the copy at once. `save` renews it within a second, however many changes follow."""
        if self._users.are_current.is_set() and not self._is_outdated:
            self._is_outdated = True
            write_small(self._path, [self._cluster, None])

    def save(self) -> None:
        """Renew the copy if it is out of date."""
        if self._users.are_current.is_set() and self._is_outdated:
            self._is_outdated = False
            rules = self._users.rules()
            fits = len(ascii(rules)) < SMALL_BYTES_MAX // 2
            content = [self._cluster, rules if fits else None]
            if read_small(self._path) != content:
                write_small(self._path, content)
