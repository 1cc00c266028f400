"""Looks at the stored values where a comparison of types cannot decide.

A `str` may become an enum if that has all stored texts. A rollback may narrow a type if nothing has
been stored outside it. `evolution` notes such *doubts*, and here we search for a value that
confirms one. A node asks every second during a rollout, so it reads each item once, and again only
after a write.
"""

from collections.abc import Callable, Container, Iterable, Iterator, Sequence
from typing import Any, Final

from pyraft_fast._native._keyspace import get_untracked
from pyraft_fast._output.redaction import without_message
from pyraft_fast._store.computed import Interrupted
from pyraft_fast.machines._state.tables import StoredDict
from pyraft_fast.machines._state.watchers import StoreWatcher
from pyraft_fast.machines._values.class_changes.walk import records_in
from pyraft_fast.machines._values.conversions.state import noting
from pyraft_fast.machines._values.data.plain import decode
from pyraft_fast.machines._values.messages import explained
from pyraft_fast.machines._values.value_type import ValueType
from pyraft_fast.machines._versions.releases.release import Release
from pyraft_fast.machines._versions.schemas.annotation_advice import last_name
from pyraft_fast.machines._versions.schemas.losses import KEYS, Cause, Loss

EXACT_INT_MAX: Final = 2**53  # a float holds all ints up to this
SPARE_NAMES: Final = 1000  # of removed items, that an inspection may hold beyond twice its table

# Takes the name of a stored item, and returns why a class cannot use it, or "".
type Check = Callable[[str], str]


class Inspection(StoreWatcher):
    """The items of one table that have yet to pass a check. Removed items pass.

    It ignores `stop`, which concerns the tables that a migration moves. Those are not inspected.
    """

    def __init__(self, table: StoredDict, check: Check) -> None:
        super().__init__()
        self._check = check
        self._data = table.data
        self._watchers = table.watchers
        self._watchers.append(self)
        self._pending = dict.fromkeys(dict.keys(self._data))
        self._failed: str | None = None

    def update(self, names: Iterable[str]) -> None:
        self._pending.update(dict.fromkeys(names))
        if len(self._pending) > 2 * len(self._data) + SPARE_NAMES:
            self._pending = dict.fromkeys(dict.keys(self._data))

    def close(self) -> None:
        self._watchers.remove(self)

    def first_problem(self, skipped: Container[str]) -> str:
        """Check the pending items until one fails."""
        # The item that has failed before comes first, so that a node reports the same one again.
        if self._failed in self._pending:
            self._pending[self._failed] = self._pending.pop(self._failed)
        kept: list[str] = []
        try:
            while self._pending:
                kept.append(name := self._pending.popitem()[0])
                if name in skipped:
                    continue
                if get_untracked(self._data, name) is not None and (problem := self._check(name)):
                    self._failed = name
                    return problem
                kept.pop()
            return ""
        finally:
            self._pending.update(dict.fromkeys(kept))


class Evidence:
    """The inspections of one machine. `clear` them when its data or its recorded class change."""

    def __init__(self) -> None:
        self._inspections: dict[tuple[int, str, str], Inspection] = {}
        self.is_needed = False  # a verdict rests on the values, so any write may change it

    def clear(self) -> None:
        self.is_needed = False
        while self._inspections:
            self._inspections.popitem()[1].close()

    def first_problem(
        self,
        release: Release,
        field: str,
        check: Check,
        skipped: Container[str] = (),
        topic: str = "",
    ) -> str:
        """Return why one of a field's values fails, or "".

        An item that has passed is checked again only after a write. So each `check` of a field
        needs its own `topic`, and the first one that is passed for a topic stays in use.
        """
        self.is_needed = True
        if field not in release.tables:
            stored = get_untracked(release.machine._fields.data, field)
            return "" if stored is None or field in skipped else check(field)
        key = release.version, field, topic
        if key not in self._inspections:
            self._inspections[key] = Inspection(release.tables[field], check)
        return self._inspections[key].first_problem(skipped)


def value_check(
    release: Release, field: str, doubts: Sequence[Loss], allows_fallbacks: bool
) -> Check:
    """Return the check that finds the values to which one of a field's `doubts` applies.

    With `allows_fallbacks`, an enum's `_missing_` may stand in for a member, as in a rollback.
    """
    view, table = release.view_of(field), release.tables.get(field)
    form = release.shape.value_types[field]
    start = field + "[]" * (table is not None)
    by_cause = {doubt.cause: doubt for doubt in doubts}
    unfilled = [doubt for doubt in doubts if doubt.cause is Cause.UNFILLED]
    has_other_keys = any(doubt.path == field + KEYS for doubt in doubts)

    def confirmed(name: str) -> Loss | None:
        if table is not None and has_other_keys:
            table.key_of(name)
        stored = view.committed_value(name)
        value = form.fetch(stored, notes := noting())
        if notes.has_fallback and not allows_fallbacks and Cause.NO_MEMBER in by_cause:
            return by_cause[Cause.NO_MEMBER]
        if notes.lacks_generated and Cause.UNSTORED in by_cause:
            return by_cause[Cause.UNSTORED]
        if Cause.ROUNDED in by_cause and _is_rounded(form, stored, value):
            return by_cause[Cause.ROUNDED]
        return _first_unfilled(form, start, stored, value, unfilled) if unfilled else None

    def check(name: str) -> str:
        item = field if table is None else f"{field}[{name!r:.100}]"
        try:
            loss = confirmed(name)
        except MemoryError, Interrupted:
            raise
        except Exception as error:
            why = without_message(error) if form.traits.has_secrets else explained(error)
            doubt = by_cause.get(Cause.NO_MEMBER, doubts[0])
            advice = f"{doubt.advice}, or " if doubt.cause is Cause.NO_MEMBER else ""
            advice += "correct or delete such items with a release that can read them"
            return f"{doubt.problem}, and {item} cannot be read: {why}; {advice}"
        return "" if loss is None else f"{loss.problem}, as in {item}; {loss.advice}"

    return check


def _is_rounded(form: ValueType, stored: Any, value: Any) -> bool:
    """Whether a value has lost a large int of its stored data."""
    large = {*_large_ints(_plain(stored))}
    return bool(large and large - {*_large_ints(_plain(form.keep(value)))})


def _plain(stored: Any) -> Any:
    return decode(stored) if type(stored) is bytes else stored


def _large_ints(data: Any) -> Iterator[int]:
    if type(data) is int and abs(data) > EXACT_INT_MAX and float(data) != data:
        yield data
    elif isinstance(data, dict | list):
        for child in data.values() if isinstance(data, dict) else data:
            yield from _large_ints(child)


def _first_unfilled(
    form: ValueType, start: str, stored: Any, value: Any, doubts: Sequence[Loss]
) -> Loss | None:
    """Return the doubt whose new field is None in a record, while its removed one has a value."""
    for record in records_in(form.codec, decode(stored), value):
        for doubt in doubts:
            name = last_name(doubt.path)
            is_unset = doubt.path == f"{start}{record.path}.{name}" and record.data[name] is None
            if is_unset and record.unknown.get(last_name(doubt.other)) is not None:
                return doubt
    return None
