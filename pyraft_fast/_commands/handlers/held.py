"""Notices when a command takes a container out of the data while a handler holds it.

    jobs = node.data["jobs"]
    node.call("lpop", "jobs")    # takes the last element, so the key is removed
    jobs.append("b")             # changes a list that is no longer stored

That happens to a list or hash that becomes empty, and to a dict when one of its fields gets the
first deadline. A handler that goes on to change such a container fails, because that change is
lost. All other commands change a held container in place.
"""

from __future__ import annotations

from typing import Any

from pyraft_fast._base.thresholds import thresholds
from pyraft_fast._native._keyspace import Keyspace


class HeldContainer:
    """The list or dict at a key that the handler has fetched or assigned."""

    def __init__(self, data: Keyspace, key: str) -> None:
        self._data = data
        self._key = key
        self._value: Any = data.live(key)
        self._contents: Any = None  # once it has lost its place

    def follow_command(self) -> bool:
        """Call this after a command on the key. Returns False if the container lost its place."""
        held, stored = self._value, self._data.live(self._key)
        if stored is held or held is None or isinstance(held, (str, bytes)):
            return True

        # Before `rules.HELD_CONTAINERS`, a push or pop replaces a list with a deque. The list then
        # gets the new elements, and takes its place again if it is short.
        if type(held) is list:
            held[:] = stored or ()
            if 0 < len(held) <= thresholds.plain_list_max:
                self._data.keep(self._key, held)
                return True
        self._contents = held.copy()
        return False

    def check_unchanged(self) -> None:
        """Raise RuntimeError if it was changed after it lost its place, and not assigned again."""
        if self._value != self._contents and self._data.live(self._key) is not self._value:
            raise RuntimeError(
                f"node.call has replaced or removed the value of {self._key!r:.100}, so later "
                "changes to the old object are not stored: fetch it from node.data again"
            )
