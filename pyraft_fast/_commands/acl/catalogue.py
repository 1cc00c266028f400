"""Looks up the commands and categories that ACL rules name."""

from collections.abc import Iterator
from typing import Final

from pyraft_fast._commands.spec import CONNECTION, SPECS, CommandSpec
from pyraft_fast._commands.table import Table
from pyraft_fast._store.words import Words

CATEGORIES: Final = (
    "keyspace", "read", "write", "set", "sortedset", "list", "hash", "string", "bitmap",
    "hyperloglog", "geo", "stream", "pubsub", "admin", "fast", "slow", "blocking", "dangerous",
    "connection", "transaction", "scripting",
)  # fmt: skip


class Catalogue:
    """All commands of one node, including its program's and those about connections."""

    def __init__(self, table: Table) -> None:
        self._table = table

    def look_up(self, name: str) -> CommandSpec | None:
        """The spec of a command, or None if it is unknown."""
        ours = SPECS.get(name)
        return ours if ours is not None and ours.kind == CONNECTION else self._table.resolve(name)

    def find(self, words: Words) -> CommandSpec | None:
        """The spec of a call's command or subcommand, or None if it is unknown."""
        spec = self.look_up(str(words[0]).lower())
        return None if spec is None else spec.chosen_by(words)

    def fits(self, words: Words) -> bool:
        """Whether a known command has a valid number of arguments."""
        spec = self.look_up(str(words[0]).lower())
        return spec is not None and spec.fits(words)

    def commands(self) -> dict[str, CommandSpec]:
        """Every command, sorted by name."""
        specs = {name: spec for name, spec in SPECS.items() if spec.kind == CONNECTION}
        specs.update((spec.name, spec) for spec in self._table.specs())
        return dict(sorted(specs.items()))

    def all(self) -> Iterator[CommandSpec]:
        """Every command and subcommand."""
        for name in self.commands():
            if (spec := self.look_up(name)) is not None:
                yield from (spec, *spec.subcommands.values())

    def categories(self) -> list[str]:
        """List Redis' categories, then the program's."""
        own = {category for spec in self.all() for category in spec.categories}
        return [*CATEGORIES, *sorted(own.difference(CATEGORIES))]
