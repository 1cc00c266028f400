"""Random histories of releases, rollbacks and careless migrations.

A release may be refused, and a read may get TRYAGAIN. Every other read must give each value the
meaning that it was stored with.
"""

from contextlib import suppress
from copy import deepcopy
from dataclasses import make_dataclass
from enum import Enum
from operator import attrgetter
from random import Random
from typing import Any, NamedTuple

import pytest

from pyraft_fast import converts
from pyraft_fast.errors import CommandError, TryAgain
from pyraft_fast.machines._classes.shape import shape_of
from pyraft_fast.testing import Cluster
from tests.support.samples import sample
from tests.unit.machines.bench import Bench, machine
from tests.unit.machines.releases import renting

STATES = [Enum("State", names) for names in ("A", "A B", "B A", "A B C", "A C B")]
PAIRS = [NamedTuple("Pair", [(name, int) for name in names]) for names in ("xy", "yx")]
OWN = {"state": STATES, "pair": PAIRS, "amount": [int, str], "tags": [list[it] for it in STATES]}
KINDS = OWN | {f"home.{name}": OWN[name] for name in ("state", "amount")}  # by path
Tables = dict[str, Any]  # the class of each dict's records


def value_of(kind: Any, rng: Random) -> Any:
    if kind in STATES:
        return rng.choice([*kind])
    if kind in PAIRS:
        return kind(x=1, y=2)
    return kind(7) if kind in (int, str) else [value_of(kind.__args__[0], rng)]


def meaning(value: Any) -> Any:
    if isinstance(value, list):
        return [*map(meaning, value)]
    return value.name if isinstance(value, Enum) else getattr(value, "_asdict", lambda: value)()


def by_field(paths: dict[str, Any]) -> dict[str, Any]:
    """{"home.state": x} becomes {"home": {"state": x}}."""
    home = {path[5:]: item for path, item in paths.items() if path.startswith("home.")}
    return {path: paths[path] for path in paths if "." not in path} | (
        {"home": home} if home else {}
    )


def record(kinds: dict[str, Any]) -> Any:
    own = {name: record(it) if name == "home" else it for name, it in by_field(kinds).items()}
    declared = [(name, kind | None, None) for name, kind in own.items()]
    names = {"KINDS": kinds, "OWN": own}
    return make_dataclass("Row", [("ticks", int, 0), *declared], namespace=names)


def made(row: Any, values: dict[str, Any]) -> Any:
    given = by_field(values).items()
    return row(**{name: made(row.OWN[name], it) if name == "home" else it for name, it in given})


def changed(tables: Tables, rng: Random) -> Tables:
    """The dicts with one of them, or one field of its records, added, removed or changed."""
    tables, title, name = dict(tables), rng.choice("ab"), rng.choice([*KINDS])
    kinds = dict(tables.pop(title).KINDS if title in tables else {})
    if rng.random() < 0.7:
        kinds[name] = rng.choice(KINDS[name])
    else:
        kinds.pop(name, None)
    return tables | {title: record(kinds)} if rng.random() < 0.85 else tables


def copying(old: Any, new: Any) -> Any:
    """A converter that passes on whatever both classes have."""

    def convert(value):
        return new(**{name: getattr(value, name) for name in old.OWN.keys() & new.OWN.keys()})

    convert.__annotations__ = {"value": old}
    return convert


class History:
    def __init__(self, rng: Random) -> None:
        self.rng, self.serial, self.compared = rng, 0, 0
        self.stored: dict[str, dict[str, dict[str, Any]]] = {"a": {}, "b": {}}
        self.bench: Bench | None = None
        self.version, self.releases = 1, [{"a": record({})}]
        self.deploy(self.releases[0])

    def deploy(self, tables: Tables, body: Any = (), **options: Any) -> None:
        declared = {title: dict[str, row] for title, row in tables.items()}
        kind = machine(declared, body, **{"version": self.version, **options})
        self.bench, self.tables = Bench(kind, before=self.bench).migrate(), tables

    def release(self) -> None:
        tables = changed(self.tables, self.rng)
        title, name = self.rng.choice("ab"), self.rng.choice([*OWN])
        is_dropped = title in tables and name not in tables[title].KINDS and self.rng.random() < 0.3
        self.deploy(tables, drops=[f"{title}[].{name}"] * is_dropped)
        self.releases.append(tables)
        for item in self.stored[title].values() if is_dropped else ():
            item.pop(name, None)

    def roll_back(self) -> None:
        self.deploy(self.rng.choice(self.releases[-3:]))

    def migrate(self) -> None:
        rng, old, stored = self.rng, self.tables, deepcopy(self.stored)
        new, body, drops, lost = changed(old, rng), {}, [], set()
        title, source = rng.choice("ab"), rng.choice("ab")
        if title in new and source in old and rng.random() < 0.7:
            body["convert"] = converts(title, source)(copying(old[source], new[title]))
            items, stored[source] = stored[source], {}
            lost = {*stored[title]} | {n for it in items.values() for n in it} - {
                *old[source].KINDS
            }
            kept = new[title].KINDS
            stored[title] = {key: {n: it[n] for n in it if n in kept} for key, it in items.items()}
        elif rng.random() < 0.3:
            drops, stored[title] = [title], {}
        earlier = [self.bench.lineage.newest.shape.kind]
        self.deploy(new, body, version=self.version + 1, earlier=earlier, drops=drops)
        assert not lost
        self.version, self.releases, self.stored = self.version + 1, [new], stored

    def use(self, title: str) -> None:
        """Add an item, change all items in place, and compare them."""
        row, self.serial = self.tables[title], self.serial + 1
        values = {name: value_of(kind, self.rng) for name, kind in row.KINDS.items()}
        self.bench(lambda m: getattr(m, title).update({str(self.serial): made(row, values)}))
        self.stored[title][str(self.serial)] = {name: meaning(values[name]) for name in values}
        assert self.bench(lambda m: {*getattr(m, title)}) == {*self.stored[title]}
        for key, wanted in self.stored[title].items():
            with suppress(TryAgain):
                found = self.bench(lambda m, key=key: ticked(getattr(m, title)[key]))
                for path in wanted.keys() & row.KINDS.keys():
                    assert meaning(attrgetter(path)(found)) == wanted[path]
                    self.compared += 1


def ticked(row: Any) -> Any:
    row.ticks += 1
    return row


def play(seed: int) -> int:
    rng = Random(seed)
    history = History(rng)
    for _ in range(25):
        with suppress(CommandError):
            rng.choice([history.release] * 3 + [history.roll_back, history.migrate])()
        for title in history.tables:
            if rng.random() < 0.7:
                history.use(title)
    return history.compared


@pytest.mark.parametrize("first", sample(1, range(0, 200, 5)))
def test_values_keep_their_meaning_through_any_history(first: int) -> None:
    assert sum(map(play, range(first, first + 5))) > 100


@pytest.mark.parametrize("seed", sample(1, range(40)))
def test_a_caller_of_the_release_before_is_understood_or_refused(seed: int) -> None:
    """A caller sends an enum's member by its number in the previous release. If the upgrade was
    accepted, that number must still mean the same member."""
    rng, version, earlier, understood = Random(seed), 1, [], 0
    running = renting(members := "A B")
    with Cluster(running, nodes=1) as cluster:
        for _ in range(20):
            is_migration, names = rng.random() < 0.3, " ".join(rng.choice(STATES).__members__)
            options = {"version": version + is_migration, "earlier": earlier}
            options |= {"earlier": [running]} if is_migration else {}
            kind = renting(names, rng.choice([None, 1, version]), **options)
            with suppress(CommandError):
                cluster.upgrade(kind)
                pinned = shape_of(running).methods["rent"].pinned
                sent, running, members = members.split(), kind, names
                version, earlier = options.values()
                for number, name in enumerate(sent, 1):
                    assert cluster.command(pinned, number) == name
                    understood += 1
    assert understood
