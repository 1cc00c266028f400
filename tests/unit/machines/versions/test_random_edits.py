"""Random edits of a class, with and without the declarations that they need.

The oracle knows what the author means: each field has an identity, which a rename keeps, and a
unit, which a migration may change. If the check passes, each value must come back under its
identity and in its unit, or else the plan must list its path as deleted or no longer read. With
all declarations in place, the check must pass.
"""

from dataclasses import dataclass, make_dataclass, replace
from random import Random
from typing import Annotated

import pytest

from pyraft_fast import Stored, converts
from pyraft_fast._tools.replay.forecast import machine_forecast
from tests.support.samples import sample
from tests.unit.machines.bench import Bench, machine

NAMES = [f"{first}{second}" for first in ("price", "owner", "note", "tag") for second in "abcdefgh"]
DEFAULTS = {int: 0, str: "", int | None: 0, str | None: ""}
FIELD_EDITS = ("remove", "drop", "rename", "retype", "replace", "widen", "scale")
EDITS = (*FIELD_EDITS, "add", "rename table", "step back")


@dataclass(frozen=True)
class Field:
    name: str
    kind: object
    stored_name: str | None = None  # what its `Stored` says
    unit: int = 1

    @property
    def path_name(self):
        return self.stored_name or self.name

    def hint(self, kind):
        return Annotated[kind, Stored(name=self.stored_name)] if self.stored_name else kind

    def expressed(self, number):
        """The value that stands for a number in this field."""
        return str(number) if self.kind in (str, str | None) else number * self.unit


@dataclass
class Program:
    """A machine with one dict of records. `fields` are by their identity."""

    table: Field
    fields: dict[int, Field]
    record: type = None
    kind: type = None

    def build(self, body=(), **options):
        members = [
            (one.name, one.hint(one.kind), DEFAULTS[one.kind]) for one in self.fields.values()
        ]
        self.record = self.record or make_dataclass("Item", members)
        annotations = {self.table.name: self.table.hint(dict[str, self.record])}
        self.kind = machine(annotations, body, **options)
        return self


class Author:
    """Edits the program. `is_careful` stays True until a needed declaration is left out."""

    def __init__(self, rng):
        self.rng = rng
        self.names = rng.sample(NAMES, len(NAMES))
        fields = {at: Field(self.names.pop(), rng.choice([int, str])) for at in range(3)}
        self.program = Program(Field("items", None), fields).build()
        self.before_migration = None  # the program to which a step back leads
        self.next_identity = len(fields)
        self.version = 1
        self.is_careful = True
        self.left_behind = []  # the stored names of removed fields, which a converter must drop

    def declares(self):
        is_declared = self.rng.random() < 0.7
        self.is_careful &= is_declared
        return is_declared

    def edit(self):
        """Return the next program, and its version."""
        self.is_careful = True
        edits = self.rng.sample(EDITS, self.rng.randint(1, 3))
        if "step back" in edits and self.before_migration:
            return self.step_back(), self.version + 1

        old = self.program
        new = Program(old.table, dict(old.fields))
        drops = []
        identities = self.rng.sample(sorted(old.fields), len(old.fields))
        for edit in edits:
            if edit == "add":
                name = self.names.pop()
                stored_name = name if self.declares() else None
                new.fields[self.next_identity] = Field(
                    name, self.rng.choice([int, str]), stored_name
                )
                self.next_identity += 1
            elif edit == "rename table":
                stored_name = old.table.path_name if self.declares() else None
                new.table = Field(self.names.pop(), None, stored_name)
            elif identities and edit in FIELD_EDITS:
                drops += self.edit_field(new, identities.pop(), edit)

        drops = [f"{new.table.path_name}[].{name}" for name in drops]
        kept = old.fields.keys() & new.fields.keys()
        is_scaled = any(old.fields[at].unit != new.fields[at].unit for at in kept)
        is_retyped = any(
            type(old.fields[at].expressed(1)) is not type(new.fields[at].expressed(1))
            for at in kept
        )
        # No check can see a new unit without its converter, so the author never forgets that one.
        if not (is_scaled or (is_retyped and self.declares())):
            return new.build(drops=drops, version=self.version), self.version
        new.build()
        drops += [f"{new.table.path_name}[].{name}" for name in self.left_behind]
        body = {"convert": converter(old, new)}
        version = self.version + 1
        return new.build(body, drops=drops, version=version, earlier=[old.kind]), version

    def edit_field(self, new, identity, edit):
        """Change one field, and return the stored names to drop."""
        field = new.fields[identity]
        if edit in ("remove", "drop") and len(new.fields) > 1:
            del new.fields[identity]
            return [field.path_name] * (edit == "drop")
        if edit == "replace":
            self.edit_field(new, identity, "rename")
            self.edit_field(new, identity, "retype")
        elif edit == "rename":
            stored_name = field.path_name if self.declares() else None
            new.fields[identity] = replace(field, name=self.names.pop(), stored_name=stored_name)
        elif edit == "widen":
            new.fields[identity] = replace(field, kind=field.kind | None)
        elif edit == "retype":
            kind = int if field.kind in (str, str | None) else str
            new.fields[identity] = replace(field, kind=kind)
        elif edit == "scale" and field.kind in (int, int | None):
            new.fields[identity] = replace(field, unit=field.unit * 100)
        return []

    def step_back(self):
        """The class from before the last migration, under a new version."""
        old, target = self.program, self.before_migration
        new = replace(target)
        body = {"back": converter(old, new)} if self.declares() else {}
        drops = [f"{new.table.path_name}[].{name}" for name in self.left_behind]
        options = {"version": self.version + 1, "earlier": [old.kind], "drops": drops}
        new.kind = type("M", (target.kind,), body, name="m", **options)
        return new


def converter(old, new):
    def convert(item):
        numbers = {
            at: int(getattr(item, field.name) or 0)
            // (1 if type(field.expressed(1)) is str else field.unit)
            for at, field in old.fields.items()
        }
        kept = numbers.keys() & new.fields.keys()
        values = {new.fields[at].name: new.fields[at].expressed(numbers[at]) for at in kept}
        return new.record(**values)

    convert.__annotations__ = {"item": old.record}
    source = old.table.path_name if new.table.path_name != old.table.path_name else None
    return converts(new.table.name, source=source)(staticmethod(convert))


def fill(bench, program, rng):
    """Give each field of two items a number of its own, and return these by item and identity."""
    numbers = {key: {at: rng.randint(1, 999) for at in program.fields} for key in "ab"}

    def write(m):
        for key, by_identity in numbers.items():
            item = getattr(m, program.table.name).setdefault(key, program.record())
            for at, field in program.fields.items():
                setattr(item, field.name, field.expressed(by_identity[at]))

    bench(write)
    return numbers


def check_values(bench, old, new, numbers, verdicts):
    items = bench(lambda m: dict(getattr(m, new.table.name)))
    for key, by_identity in numbers.items():
        for at, number in by_identity.items():
            if at in new.fields:
                assert getattr(items[key], new.fields[at].name) == new.fields[at].expressed(number)
            else:
                verdict = verdicts[f"{new.table.path_name}[].{old.fields[at].path_name}"]
                assert verdict["fate"] in ("deleted", "no longer read")
                assert verdict["items"] == len(numbers)


@pytest.mark.parametrize("seed", sample(12, range(500)))
def test_a_release_that_passes_keeps_the_meaning_of_each_value_or_lists_it(seed):
    rng = Random(seed)
    author = Author(rng)
    bench = Bench(author.program.kind).migrate()
    for _ in range(6):
        old = author.program
        numbers = fill(bench, old, rng)
        author.left_behind = [path.rpartition(".")[2] for path in bench.lineage.entry.removed]
        new, version = author.edit()

        copy = Bench(new.kind, before=bench)
        found = machine_forecast(copy.store, copy.versions)
        assert not (author.is_careful and found["refused"])
        if found["refused"]:
            continue
        bench = Bench(new.kind, before=bench).migrate()
        check_values(bench, old, new, numbers, found["plan"][-1]["verdicts"])
        author.before_migration = old if version > author.version else None
        author.program, author.version = new, version
