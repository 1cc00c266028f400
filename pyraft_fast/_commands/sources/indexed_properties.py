"""Finds the indexed properties whose result depends on more than their item.

    @property
    def is_overdue(self) -> bool:
        return self.due < datetime.now(UTC)

An index keeps the result from when the item was stored, or from when its node started. So this one
would miss the invoices that have become overdue since, and the nodes would disagree.
"""

import ast
import inspect
from collections.abc import Callable, Collection, Iterable, Iterator
from typing import Final

from pyraft_fast._commands.sources.calls import Reached
from pyraft_fast._commands.sources.determinism import CLOCK, Mistake, changing_values, described
from pyraft_fast._commands.sources.handlers import code_of, names_for
from pyraft_fast._commands.sources.machine_mistakes import unreliable_values
from pyraft_fast._commands.sources.modules import Place
from pyraft_fast._commands.sources.names import Names

ON_THE_CLOCK: Final = (
    "An index keeps the result from when the item was stored. Index the stored time instead, and "
    "pass the current one as a bound, as in by_due.values(high=self.now)"
)
ON_ANYTHING_ELSE: Final = (
    "Each node computes an index by itself, so the property must depend on its item alone. Store "
    "the value in a field, and index that"
)


def mistakes_in_property(getter: Callable[..., object], classes: Collection[type]) -> Iterable[str]:
    """Describe each mistake of an indexed property. `classes` are those inside an item."""
    names = names_for(getter).full
    reached = _reached_from(names, getter, classes)
    # Both searches know counters, and the second has the better words for them.
    found = {
        place: mistake
        for mistake, place in (*changing_values(names, reached), *unreliable_values(names, reached))
    }
    return described(
        (Mistake(mistake.what, ON_THE_CLOCK if mistake is CLOCK else ON_ANYTHING_ELSE), place)
        for place, mistake in found.items()
    )


def _reached_from(
    names: Names, getter: Callable[..., object], classes: Collection[type]
) -> Reached:
    """The source does not show the class of `line` in `line.is_late`, so we go by the name."""
    functions = dict.fromkeys(code_of(names, getter)[0])
    while True:
        reached = Reached(names, [*functions], [])
        members = [
            place
            for module, node in reached.nodes
            if isinstance(node, ast.Attribute) and not reached.meanings(module, node)
            for place in _members(names, classes, node.attr)
            if place not in functions
        ]
        if not members:
            return reached
        functions |= dict.fromkeys(members)


def _members(names: Names, classes: Collection[type], name: str) -> Iterator[Place]:
    """The methods and properties of that name."""
    for kind in classes:
        member = inspect.getattr_static(kind, name, None)
        function = member.fget if isinstance(member, property) else member
        if inspect.isfunction(function):
            yield from code_of(names, function)[0]
