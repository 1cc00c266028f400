"""Finds an item by an equal key that is written differently, such as 10.5 and 10.50.

As Decimals, those are one key to a dict, but two names to a store. An item keeps the spelling with
which it was added. All spellings of a key share a *canonical* name, and we map that to the names
which are in use: in the store, in the changes in flight, and in the running command.
"""

from collections.abc import Collection
from typing import Any

from pyraft_fast.errors import CommandError
from pyraft_fast.machines._state.overlay import Overlay
from pyraft_fast.machines._state.watchers import DerivedIndex


class Spellings(DerivedIndex):
    """The spellings of one table's keys. The base class calls `_refresh` for stored changes."""

    def __init__(self, table: Any) -> None:
        super().__init__(table)
        # These map a canonical name to its spellings in the store, in the running command and in
        # the changes in flight. `_stored` leaves out the canonical spelling, which `find` always
        # tries. The table clears `asked` when a command ends.
        self._stored: dict[str, tuple[str, ...]] = {}
        self.asked: dict[str, set[str]] = {}
        self._in_flight: dict[str, set[str]] = {}
        # At first this set has all names in flight, and the overlay adds each one that changes or
        # leaves it. If the set grows too large, the overlay drops us, and `_update_in_flight`
        # starts over.
        self._unseen: set[str] | None = None

    def find(self, key: Any, name: str) -> str:
        """The name of the item whose key equals `key`, or `name` if there is none."""
        table = self.table
        canonical = table.key_form.canonical(key)
        self.finish_build()
        # A blocked command may get its item in any spelling, so any change must wake it.
        if table.transaction.read_set is not None:
            table.transaction.read_set.append(table.machine_key)

        # The command may have set the item under a spelling that it asked for earlier. Neither the
        # store nor the overlay has that name yet, so we remember all that it has asked for.
        asked = self.asked.setdefault(canonical, {canonical})
        asked.add(name)
        if table.overlay is not None and table.overlay.items:
            self._update_in_flight(table.overlay)
            asked.update(self._in_flight.get(canonical, ()))
        found = [*filter(table.has, asked.union(self._stored.get(canonical, ())))]
        if len(found) > 1:
            self.refuse_equal_keys("a lookup must spell one of them exactly")
        # At earlier levels, `min` makes every node choose the same one of several.
        return min(found, default=name)

    def refuse_equal_keys(self, consequence: str) -> None:
        """Raise CommandError for keys that were different to the release that stored them."""
        if self.table.transaction.refuses_mistakes():
            raise CommandError(
                f"{self.table.store_name} has several keys that are equal in this release, so "
                f"{consequence}. Loop over its keys, and delete all but one of those"
            )

    def _clear(self) -> None:
        self._stored = {}

    def _refresh(self, names: Collection[str]) -> None:
        table = self.table
        for name in names:
            canonical = self._canonical(name)
            if canonical is None:
                continue
            known = {*self._stored.pop(canonical, ()), name} - {canonical}
            stored = tuple([one for one in known if one in table.data])
            if stored:
                self._stored[canonical] = stored

    def _update_in_flight(self, overlay: Overlay) -> None:
        """Bring `_in_flight` up to date."""
        unseen = self._unseen
        if unseen is None or not overlay.is_subscribed(self, unseen):
            self._in_flight = {}
            unseen = self._unseen = overlay.subscribe(self)

        for name in unseen:
            canonical = self._canonical(name)
            if canonical is None:
                continue
            names = self._in_flight.setdefault(canonical, set())
            if name in overlay.items:
                names.add(name)
            else:
                names.discard(name)
            if not names:
                del self._in_flight[canonical]
        unseen.clear()

    def _canonical(self, name: str) -> str | None:
        """Return a key's canonical name, or None if it has none, as for a stored NaN."""
        try:
            canonical: str = self.table.key_form.canonical(self.table.key_of(name))
        except Exception:
            return None
        return canonical
