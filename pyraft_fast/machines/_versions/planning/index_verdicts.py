"""Refuses a unique index while two stored items have the same fields.

Such an index would hand one user another's account. Writes keep it unique only from the moment that
all nodes have it, so we search the items until the catalog has recorded the index.
"""

from collections.abc import Callable, Iterator
from typing import Any

from pyraft_fast.errors import CommandError
from pyraft_fast.machines._state.tables import StoredDict
from pyraft_fast.machines._versions.comparing.evidence import Check
from pyraft_fast.machines._versions.comparing.verdicts import Verdict, refused_for_item
from pyraft_fast.machines._versions.planning.transition import Transition


def compare(transition: Transition) -> Iterator[Verdict]:
    """Yield a refusal for each new index that the items break, unless a migration changes them."""
    release = transition.release
    if not transition.will_serve or transition.may_be_running(release):
        return
    for index, field in _unchecked(transition):
        if not (transition.runs_migrate or field in transition.migrated):
            check = _duplicate_check(transition, index, _live_value)
            evidence = transition.lineage.evidence
            if problem := evidence.first_problem(release, field, check, topic=index):
                yield refused_for_item(field, problem)


def check_migrated(transition: Transition) -> None:
    """Raise CommandError if a migration leaves duplicates. Its write must be open and settled."""
    for index, field in _unchecked(transition):
        if field in transition.drops:
            continue
        table = transition.release.tables[field]
        check = _duplicate_check(transition, index, _migrated_value)
        names = dict.fromkeys([*dict.keys(table.data), *table.changes])
        for problem in filter(None, map(check, names)):
            raise CommandError(problem)


def _live_value(table: StoredDict, name: str) -> Any:
    deadline = table.stored_deadline(name)
    is_expired = deadline is not None and table.store.is_due(deadline)
    return None if is_expired else table.committed_value(name)


def _migrated_value(table: StoredDict, name: str) -> Any:
    return table.changes[name] if name in table.changes else _live_value(table, name)


def _unchecked(transition: Transition) -> Iterator[tuple[str, str]]:
    """Yield the name and the dict of each unique index that the data are not known to obey."""
    history, description = transition.old_entry.history, transition.release.current
    for index, text in description.unique.items():
        field = description.table_of(index)
        if history is None or text not in history.unique or field in transition.converters:
            yield index, field


def _duplicate_check(
    transition: Transition, index: str, value_of: Callable[[StoredDict, str], Any]
) -> Check:
    """Return the check that fails for an item with the same fields as one that it has seen."""
    release = transition.release
    binding = vars(release.machine)[index]._binding
    table = release.tables[release.current.table_of(index)]
    owners: dict[bytes, str] = {}

    def check(name: str) -> str:
        for prefix in binding.unique_prefixes(name, value_of(table, name)):
            other = owners.get(prefix, name)
            # The other item may have been changed or removed since we saw it.
            if other != name and prefix in binding.unique_prefixes(other, value_of(table, other)):
                first, second = (f"{table.key_of(one)!r:.100}" for one in sorted((name, other)))
                return (
                    f"{transition.lineage.name}.{index} is unique, but the items {first} and "
                    f"{second} have the same fields; change or delete such items first"
                )
            owners[prefix] = name
        return ""

    return check
