"""Adds real values to the verdicts on one class, and words them as a table.

seats: version 1 -> 2
  seats[].price   converted        503 items, such as 9.5 -> 950
  seats[].owner   no longer read   503 items, such as "ann"
  seats[].buyer   new              starts as null
"""

from collections.abc import Iterator, Mapping
from typing import Any, Final, NamedTuple

from pyraft_fast._base.serialization import unpackb
from pyraft_fast._output.progress import size_of as size_text
from pyraft_fast._tools.replay.progress import Progress
from pyraft_fast._tools.replay.survey import Tally, survey
from pyraft_fast.machines._values.data.plain import decode
from pyraft_fast.machines._versions.catalog.catalog import stores_of
from pyraft_fast.machines._versions.comparing.verdicts import Fate, Verdict, accepting
from pyraft_fast.machines._versions.planning.field_verdicts import old_values
from pyraft_fast.machines._versions.planning.plan import ReleasePlan
from pyraft_fast.machines._versions.schemas.schema import TABLE, field_of_path, record_fields
from pyraft_fast.machines._versions.schemas.stored_paths import FieldData
from pyraft_fast.machines._versions.serving.stores import size_of

ITEM_BYTES: Final = 130  # that an item takes in a spare store, beside its key and its value
REWRITTEN: Final = Fate.CONVERTED, Fate.MIGRATED
GONE: Final = Fate.DELETED, Fate.UNREAD


class Row(NamedTuple):
    """A verdict, with the number of items that it concerns and a few words about their values."""

    verdict: Verdict
    items: int = 0
    detail: str = ""


class MachinePlan:
    """Make this before a class takes over the copy of the data, and `finish` it afterwards."""

    def __init__(self, plan: ReleasePlan, progress: Progress) -> None:
        self._progress = progress
        self._plan = plan
        self._transition = transition = plan.transition
        self.machine = transition.lineage.name
        self.rows: list[Row] = []
        self.costs: list[str] = []
        self.refusals: list[str] = []  # those that only a pass over the values finds
        self._old_stores = self._stores()

    def _public_paths(self, field: str) -> set[str]:
        """The paths in a field that some class declares, if no class of the machine has secrets.

        We cannot tell what a field held whose class is gone, unless the catalog still describes it.
        """
        lineage, entry = self._transition.lineage, self._transition.old_entry
        classes = [release.current for release in lineage.releases.values()]
        if entry.stores_secrets or entry.secrets or any(one.stores_secrets for one in classes):
            return set()
        schemas = [one.schema for one in classes]
        schemas += [entry.schema] if entry.stores_secrets is False else []
        paths = set()
        for schema in (schema for schema in schemas if field in schema):
            paths |= {field, *record_fields(field, schema[field])}
        return paths - entry.removed.keys()

    def _stores(self) -> dict[Any, dict[str, Any]]:
        """Copy the machine's stores, by name. The values are immutable, and so are shared."""
        databases = self._transition.lineage.transaction.databases
        return {one.number: dict(one.data.pairs()) for one in stores_of(databases, self.machine)}

    def finish(self, has_migrated: bool) -> None:
        """Set `rows`. `has_migrated` says that the `migrate` of any machine has run meanwhile."""
        verdicts = {verdict.path: verdict for verdict in self._plan.verdicts}
        fields = {field_of_path(path) for path in verdicts if verdicts[path].fate is not Fate.KEPT}
        stores = self._stores() if fields or has_migrated else {}
        if has_migrated:
            # The `migrate` of another machine may have changed this one, through `self.other`.
            for field in self._changed_fields(stores) & verdicts.keys() - fields:
                verdicts[field] = verdicts[field]._replace(fate=Fate.MIGRATED)
                fields.add(field)
        tallies: dict[str, Tally] = {}
        for field in sorted(name for name in fields if name.isidentifier()):
            is_rewritten = field in verdicts and verdicts[field].fate in REWRITTEN
            found = self._survey(field, stores, None if is_rewritten else _shown_paths(verdicts))
            tallies |= found
            if is_rewritten:
                verdicts |= self._rewritten_paths(field, verdicts, found)
        verdicts |= _unset_beside_removed(verdicts, tallies)
        self.costs = [*self._refused_calls(), *self._rewrites(stores)]
        self.rows = [
            self._row(verdicts[path], tallies.get(path, Tally()), has_migrated)
            for path in sorted(verdicts, key=lambda path: (path.endswith("()"), path))
        ]
        self._old_stores = {}

    def _refused_calls(self) -> Iterator[str]:
        """Say which commands a migration refuses, and from when."""
        transition, version = self._transition, self._transition.old_version
        fates = {verdict.path: verdict.fate for verdict in self._plan.verdicts}
        own = [f"{name}()" for name in transition.release.public_commands]
        early = [path for path in own if fates[path] in (Fate.CHANGED, Fate.NEW)]
        late = [path for path in own if fates[path] is Fate.CHANGED]
        late += [path for path in fates if fates[path] is Fate.REMOVED and path.endswith("()")]
        if transition.is_migration and early:
            yield (
                f"{self.machine}: from the first upgraded node until the switch, the new release's "
                f"calls of {', '.join(early)} get TRYAGAIN"
            )
        if transition.is_migration and late:
            yield (
                f"{self.machine}: from the switch on, version {version}'s calls of "
                f"{', '.join(late)} are refused"
            )

    def _rewrites(self, stores: Mapping[Any, Mapping[str, Any]]) -> Iterator[str]:
        """Say how many items of each dict are stored anew, and what memory that takes."""
        transition = self._transition
        if not transition.old_version:
            return
        for field in transition.release.tables:
            name = transition.store_name(field)
            old, new = self._old_stores.get(name, {}), stores.get(name, {})
            is_converted = field in transition.converters
            written = [key for key in new if is_converted or old.get(key) != new[key]]
            if not written:
                continue
            text = f"{name}: {_items(len(written))} to rewrite"
            if transition.is_migration and (is_converted or transition.runs_migrate):
                size_bytes = sum(ITEM_BYTES + len(key) + size_of(new[key]) for key in written)
                yield f"{text}, with about {size_text(size_bytes)} more memory on every node"
            else:
                yield f"{text} in the background"

    def _changed_fields(self, stores: Mapping[Any, Mapping[str, Any]]) -> set[str]:
        """The declared fields whose stored values differ from those at the start."""

        def stored_in(stores: Mapping[Any, Mapping[str, Any]], field: str) -> Any:
            table = stores.get(self._transition.store_name(field))
            return table or stores.get(self.machine, {}).get(field)

        fields = self._transition.release.schema
        return {one for one in fields if stored_in(stores, one) != stored_in(self._old_stores, one)}

    def _survey(
        self, field: str, stores: Mapping[Any, Mapping[str, Any]], paths: set[str] | None
    ) -> dict[str, Tally]:
        release, entry = self._transition.release, self._transition.old_entry
        converter = self._transition.converters.get(field)
        source = converter.source if converter else field
        new_type = release.schema.get(field, {})
        old_type = entry.schema_with_removed.get(source, new_type)

        def items_in(stores: Mapping[Any, Any], name: str, is_table: bool, default: Any) -> Any:
            if is_table:
                return stores.get(self._transition.store_name(name), {})
            stored = stores.get(self.machine, {}).get(name, default)
            return {} if stored is None else {field: stored}

        # A single value that no write has assigned reads as its default.
        old_default = unpackb(entry.defaults[source]) if source in entry.defaults else None
        new_default = release.machine._fields.defaults.get(field)
        old_items = items_in(self._old_stores, source, TABLE in old_type, old_default)
        new_items = items_in(stores, field, TABLE in new_type, new_default)
        old = FieldData(field, old_type, old_items, paths)
        new = FieldData(field, new_type, new_items, paths)

        start = field + "[]" * (TABLE in new_type)
        constants = release.description.defaults.get(field, {})
        defaults = {start + path: decode(default) for path, default in constants.items()}
        if new_default is not None:
            values = FieldData(field, new_type, {field: new_default}).values_of(field)
            defaults[field] = values[field][0]
        return survey(old, new, defaults, self._public_paths(field), self._progress)

    def _rewritten_paths(
        self, field: str, verdicts: Mapping[str, Verdict], tallies: Mapping[str, Tally]
    ) -> dict[str, Verdict]:
        """The verdicts on the paths inside a field, by what the program's code has done to them."""
        declared = record_fields(field, self._transition.release.schema[field])
        found = {}
        for path in declared | {path for path in tallies if "." in path and path[-1] != "]"}:
            tally = tallies.get(path, Tally())
            if path in verdicts and verdicts[path].fate is not Fate.KEPT:
                continue
            if tally.changed or (tally.after and not tally.before):
                found[path] = Verdict(path, verdicts[field].fate)
            elif tally.before and path not in declared and not tally.after:
                found[path] = Verdict(path, Fate.DELETED)
            elif path in declared:
                found[path] = Verdict(path, Fate.KEPT)
        return found

    def _row(self, verdict: Verdict, tally: Tally, has_migrated: bool) -> Row:
        fate = verdict.fate
        if fate is Fate.NEW and tally.before:
            return self._occupied(verdict, tally)
        if fate is Fate.NEW and has_migrated and tally.is_filled:
            verdict = verdict._replace(fate=Fate.MIGRATED)
        elif fate is Fate.NEW:
            return Row(verdict, 0, f"starts as {tally.new_example}" if tally.after else "")

        if fate is Fate.KEPT:
            return Row(verdict)
        if fate is Fate.EMPTY:
            return Row(verdict, tally.unset, f"{_items(tally.unset)}, all null")
        if fate is Fate.OLD_DEFAULT:
            return Row(verdict, tally.after, f"stays {tally.new_example}")
        if verdict.detail:
            return Row(verdict, tally.before, verdict.detail)
        if verdict.fate in REWRITTEN:
            return self._rewritten(verdict, tally)
        return _counted(verdict, tally.before, tally.old_example)

    def _rewritten(self, verdict: Verdict, tally: Tally) -> Row:
        """The row of a path whose values come from a converter or from `migrate`."""
        gained = tally.after - (tally.before - tally.lost)
        count = tally.changed + gained
        example = tally.change_example or tally.new_example
        # A record's example is left to the rows of its fields.
        has_example = count and "{…}" not in example
        details = [f"{_items(count)}, such as {example}" if has_example else _items(count)]
        if tally.lost:
            details = [f"deletes {tally.lost:,} of {_items(tally.before)}", *details[: bool(count)]]
        return Row(verdict, count + tally.lost, "; ".join(details))

    def _occupied(self, verdict: Verdict, tally: Tally) -> Row:
        """The row of a new field under whose name there are values already."""
        path = verdict.path
        detail = f"{_items(tally.before)} with a value already, such as {tally.old_example}"
        # A node cannot tell these from the values that its own release stores during the rollout.
        if not self._transition.accepts(old_values(path)):
            self.refusals.append(
                f"{self.machine}.{path} is new, but has {detail}. If they mean the same, as those "
                f"of a node with this release do, {accepting(old_values(path))}. To delete them, "
                f"first deploy a release that lacks the field and has drops=[{path!r}]"
            )
        return Row(verdict, tally.before, detail)

    def lines(self) -> Iterator[str]:
        """The table of all that is not kept as it is."""
        old, new = self._transition.old_version, self._transition.release.version
        rows = [row for row in self.rows if row.verdict.path and row.verdict.fate is not Fate.KEPT]
        if not old:
            yield f"{self.machine}: starts at version {new}"
            rows = [row for row in rows if row.items]
        elif self._transition.is_migration:
            yield f"{self.machine}: version {old} -> {new}"
        elif rows:
            yield f"{self.machine}: version {new}"
        path_width = max((len(row.verdict.path) for row in rows), default=0)
        fate_width = max((len(row.verdict.fate.value) for row in rows), default=0)
        for (path, fate, *_), _, detail in rows:
            yield f"  {path:{path_width}}   {fate.value:{fate_width}}   {detail}".rstrip()

    def as_data(self) -> dict[str, Any]:
        """The plan for JSON, including the paths that are kept."""
        return {
            "machine": self.machine,
            "from": self._transition.old_version,
            "to": self._transition.release.version,
            "verdicts": {
                verdict.path: {"fate": verdict.fate.value, "items": items, "detail": detail}
                for verdict, items, detail in self.rows
                if verdict.path
            },
        }


def _shown_paths(verdicts: Mapping[str, Verdict]) -> set[str]:
    """The paths whose values may appear in the table."""
    changed = {path for path, verdict in verdicts.items() if verdict.fate is not Fate.KEPT}
    return changed | _beside_removed(verdicts)


def _beside_removed(verdicts: Mapping[str, Verdict]) -> set[str]:
    """The paths of the kept fields in records that have lost one."""
    records = {path.rpartition(".")[0] for path in verdicts if verdicts[path].fate in GONE}
    return {
        path
        for path, verdict in verdicts.items()
        if "." in path and path.rpartition(".")[0] in records and verdict.fate is Fate.KEPT
    }


def _unset_beside_removed(
    verdicts: Mapping[str, Verdict], tallies: Mapping[str, Tally]
) -> dict[str, Verdict]:
    """Point out the fields that may be meant to replace a removed one, and were never filled."""
    return {
        path: Verdict(path, Fate.EMPTY)
        for path in _beside_removed(verdicts) & tallies.keys()
        if 0 < tallies[path].unset == tallies[path].after
    }


def _counted(verdict: Verdict, count: int, example: str) -> Row:
    return Row(verdict, count, f"{_items(count)}, such as {example}" if count else "")


def _items(count: int) -> str:
    return "1 item" if count == 1 else f"{count:,} items"
