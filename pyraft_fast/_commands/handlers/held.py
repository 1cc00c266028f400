"""Notices when a command takes a container out of the data while a handler holds it.

    jobs = node.data["jobs"]
    node.call("lpop", "jobs")    # takes the last element, so the key is removed
    jobs.append("b")             # changes a list that is no longer stored

That happens to a list or hash that becomes empty, and to a dict when one of its fields gets the
first deadline. A handler that goes on to change such a container fails, because that change is
lost. So does one that assigns it again over a newer value, because that undoes its commands. All
other commands change a held container in place.
"""

from typing import Any

from pyraft_fast._base.thresholds import thresholds
from pyraft_fast._native._entry_level import entry_allows
from pyraft_fast._native._keyspace import Keyspace
from pyraft_fast._store.rules import STALE_ASSIGNMENTS


class HeldContainer:
    """The list or dict at a key that the handler has fetched or assigned."""

    def __init__(self, data: Keyspace, key: str) -> None:
        self.data = data
        self.key = key
        self.value: Any = data.live(key)
        self._contents: Any = None  # once it has lost its place

    def follow_command(self) -> bool:
        """Call this after a command on the key. Returns False if the container lost its place."""
        held, stored = self.value, self.data.live(self.key)
        if stored is held or held is None or isinstance(held, (str, bytes)):
            return True

        # Before `rules.HELD_CONTAINERS`, a push or pop replaces a list with a deque. The list then
        # gets the new elements, and takes its place again if it is short.
        if isinstance(held, list):
            held[:] = stored or ()
            if 0 < len(held) <= thresholds.plain_list_max:
                self.data.keep(self.key, held)
                return True
        self._contents = held.copy()
        return False

    def check_unchanged(self) -> None:
        """Raise RuntimeError if it was changed after it lost its place, and not assigned again."""
        if self.value != self._contents and self.data.live(self.key) is not self.value:
            raise RuntimeError(
                f"node.call has replaced or removed the value of {self.key!r:.100}, so later "
                "changes to the old object are not stored: fetch it from node.data again"
            )


class Displacements:
    """The containers that have lost their places during one run of a handler."""

    def __init__(self) -> None:
        self._containers: list[HeldContainer] = []
        self._histories: dict[tuple[int, str], _KeyHistory] = {}  # by keyspace id and key

    def note_command(self, container: HeldContainer, is_displaced: bool) -> None:
        """Call this after each command on a held container, from the first displacement on."""
        place = id(container.data), container.key
        if is_displaced:
            self._containers.append(container)
            self._histories.setdefault(place, _KeyHistory(container.data, container.key))
        if place in self._histories:
            self._histories[place].note_command(container.value, is_displaced)

    def check(self) -> None:
        """Raise RuntimeError if a change by the handler or by one of its commands was lost."""
        for container in self._containers:
            container.check_unchanged()
        if entry_allows(STALE_ASSIGNMENTS):
            for history in self._histories.values():
                history.check_not_overwritten()


class _KeyHistory:
    """Notices when a displaced container returns to its key, and overwrites a newer value."""

    def __init__(self, data: Keyspace, key: str) -> None:
        self._data = data
        self._key = key
        self._displaced_ids: set[int] = set()  # `Displacements` keeps these objects alive
        self._has_newer_value = False  # as of the last command
        self._was_overwritten = False

    def note_command(self, value_before: object, is_displaced: bool) -> None:
        self._was_overwritten |= self._is_stale(value_before)
        if is_displaced:
            self._displaced_ids.add(id(value_before))
        stored = self._data.live(self._key)
        self._has_newer_value = stored is not None and id(stored) not in self._displaced_ids

    def check_not_overwritten(self) -> None:
        if self._was_overwritten or self._is_stale(self._data.live(self._key)):
            raise RuntimeError(
                f"node.call has replaced the value of {self._key!r:.100}, so assigning the old "
                "object has undone the commands since then: fetch it from node.data again"
            )

    def _is_stale(self, value: object) -> bool:
        return self._has_newer_value and id(value) in self._displaced_ids
