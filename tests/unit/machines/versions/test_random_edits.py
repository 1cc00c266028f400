"""Random edits of a class, with and without the declarations that they need, and rollbacks.

The oracle knows what the author means: each field and parameter has an identity, which a rename
keeps, and a unit, which a migration may change. If the check passes, a node must accept the
release. Each value, each waiting timer's argument and each old caller's argument must then come
back under its identity and in its unit, or else the plan must list it. If the check fails, a node
must refuse the release too. With all declarations in place, the check must pass.
"""

from collections import Counter
from dataclasses import dataclass, field, make_dataclass, replace
from random import Random
from typing import Annotated

import pytest

from pyraft_fast import Stored, Timer, Timers, converts, write
from pyraft_fast._tools.replay.forecast import machine_forecast
from pyraft_fast.errors import CommandError
from tests.support.samples import sample
from tests.unit.machines.bench import Bench, machine

NAMES = [f"{word}{end}" for word in ("price", "owner", "note", "tag") for end in "abcdefghijklmnop"]
DEFAULTS = {int: 0, str: "", int | None: 0, str | None: ""}
FIELD_EDITS = ("remove", "drop", "rename", "retype", "replace", "widen", "scale")
PARAMETER_EDITS = ("rename", "replace", "insert", "swap", "scale")
WHOLE_EDITS = ("step back", "roll back", "copy the migration")
EDITS = (
    *FIELD_EDITS,
    *(f"{edit} parameter" for edit in PARAMETER_EDITS),
    *("add", "rename table", "scale fees", "drop fees"),
    *WHOLE_EDITS,
)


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
    """A machine with a dict of records, a dict of fees, and timers for its write `pay`.

    `fields` and `parameters` are by their identity.
    """

    table: Field
    fields: dict[int, Field]
    parameters: dict[int, Field]
    fee_unit: int = 1
    version: int = 1
    since: int = 1  # of `pay`
    steps: dict = field(default_factory=dict)
    drops: list[str] = field(default_factory=list)
    record: type = None
    kind: type = None

    def successor(self):
        fields, parameters = dict(self.fields), dict(self.parameters)
        return Program(self.table, fields, parameters, self.fee_unit, self.version, self.since)

    def build(self, *earlier):
        members = [
            (one.name, one.hint(one.kind), DEFAULTS[one.kind]) for one in self.fields.values()
        ]
        self.record = self.record or make_dataclass("Item", members)
        annotations = {self.table.name: self.table.hint(dict[str, self.record])}
        annotations |= {"fees": dict[str, int], "timers": Timers}
        names = {f"Hint{at}": one.hint(int) for at, one in self.parameters.items()}
        words = (f"{one.name}: Hint{at} = 0" for at, one in self.parameters.items())
        exec(f"def pay(self, {', '.join(words)}) -> None: ...", names)
        body = self.steps | {"pay": write(since=self.since)(names["pay"])}
        options = {"version": self.version, "drops": self.drops, "earlier": earlier}
        self.kind = machine(annotations, body, **options)
        return self


class Author:
    """Edits the program. `is_careful` stays True until a needed declaration is left out."""

    def __init__(self, rng):
        self.rng = rng
        self.names = rng.sample(NAMES, len(NAMES))
        self.identities = iter(range(1000))
        fields = {next(self.identities): self.new_field(rng.choice([int, str])) for _ in range(3)}
        parameters = {next(self.identities): self.new_field(int) for _ in range(2)}
        self.program = Program(Field("items", None), fields, parameters).build()
        self.releases = [self.program]  # those that were deployed
        self.is_careful = True
        self.left_behind = []  # the stored names of removed fields, which a converter must drop

    def new_field(self, kind):
        return Field(self.names.pop(), kind)

    def declares(self):
        is_declared = self.rng.random() < 0.7
        self.is_careful &= is_declared
        return is_declared

    def of_this_version(self):
        return [one for one in self.releases if one.version == self.program.version]

    def edit(self):
        """Return the next program."""
        self.is_careful = True
        edits = self.rng.sample(EDITS, self.rng.randint(1, 3))
        for edit in filter(WHOLE_EDITS.__contains__, edits):
            if new := getattr(self, edit.replace(" ", "_"))():
                return new

        old, new = self.program, self.program.successor()
        drops = []
        identities = self.rng.sample(sorted(old.fields), len(old.fields))
        for edit in edits:
            if edit == "add":
                added = self.new_field(self.rng.choice([int, str]))
                stored_name = added.name if self.declares() else None
                new.fields[next(self.identities)] = replace(added, stored_name=stored_name)
            elif edit == "rename table":
                stored_name = old.table.path_name if self.declares() else None
                new.table = Field(self.names.pop(), None, stored_name)
            elif edit.endswith("parameter") and [*new.parameters.items()] == [
                *old.parameters.items()
            ]:
                self.edit_parameter(new, edit.split()[0])
            elif identities and edit in FIELD_EDITS:
                drops += self.edit_field(new, identities.pop(), edit)
        new.drops = [f"{new.table.path_name}[].{name}" for name in drops]

        self.convert_items(old, new)
        self.edit_fees(new, edits)
        return new.build(*[old.kind] * (new.version > old.version))

    def convert_items(self, old, new):
        kept = old.fields.keys() & new.fields.keys()
        is_scaled = any(old.fields[at].unit != new.fields[at].unit for at in kept)
        is_retyped = any(
            type(old.fields[at].expressed(1)) is not type(new.fields[at].expressed(1))
            for at in kept
        )
        # No check can see a new unit without its converter, so the author never forgets that one.
        if is_scaled or (is_retyped and self.declares()):
            new.version = old.version + 1
            new.drops += [f"{new.table.path_name}[].{name}" for name in self.left_behind]
            new.steps["convert"] = converter(old, new)

    def edit_fees(self, new, edits):
        """Convert or drop the fees. A careless author forgets to raise the version."""
        migration = self.of_this_version()[0]
        next_version = self.program.version + 1
        if "scale fees" in edits:

            def convert(old: int) -> int:
                return old * 10

            convert.__name__ = f"fees_for_{next_version}"
            new.fee_unit *= 10
            new.steps["convert_fees"] = converts("fees")(convert)
            # These converters have no source, so an edit of one that has run cannot be seen.
            if new.version == 1 or "convert_fees" in migration.steps or self.declares():
                new.version = next_version
        elif "drop fees" in edits and "fees" not in migration.drops:
            new.drops.append("fees")
            if self.declares():
                new.version = next_version

    def edit_parameter(self, new, edit):
        pairs = [*new.parameters.items()]
        at = self.rng.randrange(len(pairs))
        identity, parameter = pairs[at]
        renamed = replace(parameter, name=self.names.pop(), stored_name=None)
        if edit == "rename":
            stored_name = parameter.name if self.declares() else None
            pairs[at] = identity, replace(renamed, stored_name=stored_name)
        elif edit == "insert":
            pairs.insert(len(pairs) if self.declares() else at, (next(self.identities), renamed))
        elif edit == "scale":
            pairs[at] = identity, replace(renamed, unit=parameter.unit * 100)
            if self.declares():
                new.version = new.since = self.program.version + 1
            if new.version > self.program.version and self.declares():
                new.steps["convert_timers"] = timer_converter(at, new.version)
        else:
            self.is_careful = False
            pairs[at] = (next(self.identities), renamed) if edit == "replace" else pairs[at]
            pairs = pairs[::-1] if edit == "swap" else pairs
        new.parameters = dict(pairs)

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
        old, target = self.program, self.releases[-2:][0]
        is_about_items = [*old.steps] == ["convert"] and "fees" not in old.drops
        if target.version == old.version or not is_about_items:
            return None
        if [*target.parameters.items()] != [*old.parameters.items()]:
            return None
        new = replace(target, version=old.version + 1)
        new.steps = {"convert": converter(old, new)} if self.declares() else {}
        new.drops = [f"{new.table.path_name}[].{name}" for name in self.left_behind]
        options = {"version": new.version, "earlier": [old.kind], "drops": new.drops}
        new.kind = type("M", (target.kind,), new.steps, name="m", **options)
        return new

    def roll_back(self):
        """Any earlier release of this version. The last one must work, unless data were deleted."""
        old, earlier = self.program, self.of_this_version()[:-1]
        if not earlier:
            return None
        new = self.rng.choice(earlier)
        self.is_careful = new is earlier[-1] and not (old.drops or new.drops)
        self.is_careful &= len(new.parameters) == len(old.parameters)
        return new

    def copy_the_migration(self):
        """The file of the last migration with a new number, and its steps still in it."""
        old = self.program
        if not old.steps:
            return None
        self.is_careful = False
        return replace(old, version=old.version + 1).build(old.kind)


def timer_converter(at, version):
    def convert(old: Timer) -> Timer:
        arguments = [
            number * (100 if place == at else 1) for place, number in enumerate(old.arguments)
        ]
        return replace(old, arguments=arguments)

    convert.__name__ = f"timers_for_{version}"
    return converts("timers")(convert)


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
    convert.__name__ = f"items_for_{new.version}"
    source = old.table.path_name if new.table.path_name != old.table.path_name else None
    return converts(new.table.name, source=source)(staticmethod(convert))


def fill(bench, program, rng):
    """Give each field, parameter and fee a number of its own, and return these by identity."""
    numbers = {at: rng.randint(1, 999) for at in (*program.fields, *program.parameters, "fee")}

    def write(m):
        for key in "ab":
            item = getattr(m, program.table.name).setdefault(key, program.record())
            for at, one in program.fields.items():
                setattr(item, one.name, one.expressed(numbers[at]))
        m.fees["a"] = numbers["fee"] * program.fee_unit
        m.timers.after(60, key="a").pay(*arguments_of(program, numbers))

    bench(write)
    return numbers


def arguments_of(program, numbers):
    return [one.expressed(numbers[at]) for at, one in program.parameters.items()]


def check_values(bench, old, new, numbers, verdicts, is_rollback):
    items = bench(lambda m: [*getattr(m, new.table.name).values()])
    assert len(items) == 2
    for at, one in old.fields.items():
        if at in new.fields:
            values = {getattr(item, new.fields[at].name) for item in items}
            assert values == {new.fields[at].expressed(numbers[at])}
        else:
            verdict = verdicts[f"{new.table.path_name}[].{one.path_name}"]
            assert (verdict["fate"] in ("deleted", "no longer read"), verdict["items"]) == (True, 2)

    is_dropped = "fees" in new.drops and not is_rollback
    fees = bench(lambda m: dict(m.fees))
    assert fees == ({} if is_dropped else {"a": numbers["fee"] * new.fee_unit})
    assert not is_dropped or verdicts["fees"]["fate"] == "deleted"


def check_arguments(bench, old, new, numbers):
    """The timer's arguments, and those of an old caller unless it is refused, are understood."""
    calls = [bench(lambda m: m.timers["a"].arguments)]
    if new.since <= old.version and len(new.parameters) >= len(old.parameters):
        calls.append(arguments_of(old, numbers))
    for arguments in calls:
        meant = [new.parameters[at].expressed(numbers[at]) for at in old.parameters]
        assert (arguments, [*old.parameters]) == (meant, [*new.parameters][: len(meant)])


def play(seed):
    """Deploy ten releases, and count the outcomes."""
    rng, outcomes = Random(seed), Counter()
    author = Author(rng)
    bench = Bench(author.program.kind).migrate()
    for _ in range(10):
        old = author.program
        numbers = fill(bench, old, rng)
        author.left_behind = [path.rpartition(".")[2] for path in bench.lineage.entry.removed]
        new = author.edit()

        copy = Bench(new.kind, before=bench)
        found = machine_forecast(copy.store, copy.versions)
        assert not (author.is_careful and found["refused"])
        outcomes["refused" if found["refused"] else "passed"] += 1
        if found["refused"]:
            with pytest.raises(CommandError):
                Bench(new.kind, before=bench).migrate()
            continue
        bench = Bench(new.kind, before=bench).migrate()
        check_values(
            bench, old, new, numbers, found["plan"][-1]["verdicts"], new in author.releases
        )
        check_arguments(bench, old, new, numbers)
        author.program = new
        author.releases.append(new)
    return outcomes


@pytest.mark.parametrize("first", sample(1, range(0, 500, 4)))
def test_a_release_that_passes_keeps_the_meaning_of_each_value_or_lists_it(first):
    outcomes = sum(map(play, range(first, first + 4)), Counter())
    assert min(outcomes["passed"], outcomes["refused"]) > 2
