"""Draws a whole program from a seed."""

import random
import re
from collections.abc import Iterator
from dataclasses import replace
from itertools import takewhile

from tests.unit.machines.programs import kinds, statements
from tests.unit.machines.programs.kinds import NONE, SORTABLE, Kind, collection, union, value
from tests.unit.machines.programs.player import Step

SUMMABLE = ["int", "limited", "decimal"]


class Drawing:
    """One program, in two releases."""

    def __init__(self, seed: int) -> None:
        rng = self._rng = random.Random(seed)
        self._kinds = kinds.Kinds(rng)
        self._key = self._kinds.allowed(self._kinds.key, self._is_refused_key)
        self._item = self._kinds.any(rng.randint(1, 3))
        self._row = self._kinds.allowed(self._draw_row)
        self._indexes = self._draw_indexes()
        self._index = self._equal = 0  # the statement's index, and the length of its subscript
        keys = [value(rng, self._key, is_key=True) for _ in range(4)]
        self._statements = statements.Statements(
            rng,
            self._item,
            self._row,
            {
                "K": lambda: rng.choice(keys),
                "I": lambda: str(rng.choice([1, 2, 3, 4, 5, 10])),
                "X": self._selection,
                "B": self._bound,
            },
        )
        can_rename = not self._key.has(*kinds.RECORDS)
        self._changes = kinds.Changes(
            can_rename and rng.random() < 0.5, rng.random() < 0.5, rng.random() < 0.3
        )
        self._is_mixed = False  # the data may have a field that the running release lacks
        self.source = self._source()
        self.steps = [*self._steps()]

    def _is_refused_key(self, key: Kind) -> bool:
        return key.form in ("pair", "frozenset", "frozen") and key.has("path", "address")

    def _draw_row(self) -> Kind:
        """f0 to f2 can be indexed, f3 is anything, and the last release loses f4."""
        rng, draw = self._rng, self._kinds
        simple = [draw.simple(SORTABLE) for _ in range(3)]
        if rng.random() < 0.4:
            simple[rng.randrange(2)] = draw.simple(SUMMABLE)
        styles = [*kinds.RECORDS, "dataclass", "model"]
        inner = draw.record(rng.choice(styles), simple[2:])
        several = [collection(form, simple[2]) for form in ("list", "tuple")]
        third = rng.choice([inner, collection("list", inner), *several])
        parts = [simple[0], union(simple[1], NONE), third, draw.any(2), Kind("int", "int")]
        return draw.record(rng.choice(styles), parts)

    def _draw_indexes(self) -> list[dict[str, Kind]]:
        third = self._row.parts[2]
        path = "f2.f0" if third.has(*kinds.RECORDS) else "f2"
        fields = [("f0", self._row.parts[0]), ("f1", self._row.parts[1].parts[0])]
        fields.append((path, [*third.walk()][-1]))
        fields += [("p", self._row.parts[0])] * (self._row.form not in kinds.KEYED)
        return [dict(self._rng.sample(fields, count)) for count in (1, 2, self._rng.randint(1, 3))]

    def _selection(self) -> str:
        rng, fields = self._rng, [*self._indexes[self._index].items()][: self._equal]
        parts = [
            "None" if name in ("f1", "p") and rng.random() < 0.5 else value(rng, kind, is_key=True)
            for name, kind in fields
        ]
        return f"m.by{self._index}" + f"[{', '.join(parts)}]" * bool(parts)

    def _bound(self) -> str:
        rng, fields = self._rng, [*self._indexes[self._index].values()][self._equal :]
        fields = [*takewhile(lambda kind: kind.form != "address", fields)]  # those have no ranges
        parts = [value(rng, kind, is_key=True) for kind in fields[: rng.randint(0, len(fields))]]
        parts = [
            re.sub(r"PurePosixPath\(('.*')\)", r"\1", part) for part in parts
        ]  # sorted as text
        if len(parts) > 1 and rng.random() < 0.1:
            parts[-1] = "None"
        return f"({', '.join(parts)})" if len(parts) > 1 else "".join(parts) or "None"

    def _source(self) -> str:
        is_unique = self._rng.random() < 0.4
        sums = [f"f{at}" for at in range(2) if self._row.parts[at].has(*SUMMABLE)]
        indexes = [
            f"by{at}=Index('rows', *{[*fields]}, unique={is_unique and at == 2}, sums=SUMS)"
            for at, fields in enumerate(self._indexes)
        ]
        return (
            kinds.declarations(self._changes, self._key, self._item, self._row)
            + f"Key, Value, Row = {self._key.text}, {self._item.text}, {self._row.text}\n"
            + f"{kinds.NEW}Value = Union[Value, None]\n" * self._widens()
            + f"def p(row) -> Union[{self._row.parts[0].text}, None]:\n"
            + "    return None if row.f1 is None else row.f0\n"
            + "Row.p = property(p)\n"
            + f"SUMS = {sums}\n"
            + f"INDEXES = dict({', '.join(indexes)})\n"
        )

    def _widens(self) -> bool:
        is_possible = self._item.form not in ("bytes", "any", "union", "path", "address")
        return is_possible and self._rng.random() < 0.4

    def _steps(self) -> Iterator[Step]:
        rng, removes = self._rng, self._changes.removes
        for phase, release in enumerate((1, 2, 1, 2)):
            if phase:
                yield "release", release
            self._statements.own = "added" if release == 2 else "gone" * removes
            self._is_mixed = phase == 2 or (removes and phase > 0)
            for step in (self._adding(), *(self._step() for _ in range(5))):
                if not (self._is_mixed and step[0] != "write" and self._makes_records(repr(step))):
                    yield step
        if not (removes or self._changes.requires):  # both releases can run the same statements
            self._statements.own = ""
            for leader in (1, 2):
                yield "rollout", leader, *(self._write() for _ in range(5))
            self._statements.own = "added"
        if (choice := rng.random()) < 0.5:
            yield "break", self._changed_row()
        elif choice < 0.8:
            yield "strand", self._changed_row(), self._statements.fill("R")

    def _makes_records(self, text: str) -> bool:
        grown = [one.text for one in (*self._item.walk(), *self._row.walk()) if one.grows]
        return any(f"{name}(" in text for name in grown)

    def _adding(self) -> Step:
        """Writes that only add values, so that later steps find some."""
        lines = [self._line([template]) for template in statements.ADDING * 2]
        if self._is_mixed:  # a new element would get the unknown fields of an equal one
            lines = [
                line for line in lines if "setdefault" in line or not self._makes_records(line)
            ]
        return "write", *([line] for line in lines)

    def _step(self) -> Step:
        rng, choice = self._rng, self._rng.random()
        if choice < 0.06:
            return "meddle", [self._line(statements.DICTS + statements.ROWS) for _ in range(8)]
        if choice < 0.58:
            return "write", *(self._write() for _ in range(rng.randint(1, 4)))
        if choice < 0.66:
            return "read", [self._line(statements.QUERIES) for _ in range(4)]
        if choice < 0.8:
            return rng.choice(["put", "send"]), self._statements.fill("K, V")
        return rng.choice([*[("wait", 10)] * 4, ("wait", 20), ("restart",), ("failover",)])

    def _write(self) -> list[str]:
        rng = self._rng
        groups = [statements.DICTS] * 6 + [statements.ROWS, statements.QUERIES] * 2
        groups += [statements.ADDING, statements.TIMERS]
        lines = [self._line(rng.choice(groups)) for _ in range(rng.randint(1, 7))]
        if self._is_mixed:
            # A new object may get the unknown fields of an item that it replaces, or of an equal
            # one, and a release cannot compare them. Plain objects have no such rules.
            lines = [line for line in lines if not re.search("deepcopy| == ", line)]
            lines = [line for line in lines if not self._makes_records(line)]
        if lines and rng.random() < 0.3:
            lines.append(f"undone(m, {self._line(statements.REMOVING)!r})")
        return lines + ["raise Undo"] * (rng.random() < 0.12)

    def _line(self, templates: list[str]) -> str:
        while True:
            self._index = self._rng.randrange(len(self._indexes))
            count = len(self._indexes[self._index])
            self._equal = self._rng.choice([0, self._rng.randint(1, count)])
            template = self._rng.choice(templates)
            if " == " in template and self._item.has("float", "zoned"):
                continue  # Python compares NaN and an ambiguous time by the object's identity
            return self._statements.fill(template)

    def _changed_row(self) -> str:
        """A row whose last field is removed, renamed or retyped, and its converter."""
        row = self._row
        changes = self._changes._replace(removes=False)
        text = kinds.declaration(replace(row, text="Changed"), changes).replace(kinds.NEW, "")
        can_default = not changes.requires and row.form not in kinds.KEYED
        line, argument = self._rng.choice(
            [
                ("", ""),
                ("    renamed: int\n", "renamed=0"),
                ("    f4: list[str]\n", "f4=[]"),
                *[("    instead: str = ''\n", "")] * can_default,
            ]
        )
        names = ["f0", "f1", "f2", "f3", *["added"] * row.grows]
        get = "row[name]" if row.form in kinds.KEYED else "getattr(row, name)"
        return (
            text.replace("    f4: int\n", line)
            + "Changed.p = property(p)\n"
            + f"def field(row, name): return {get}\n"
            + f"def surviving(row): return {{name: field(row, name) for name in {names}}}\n"
            + f"def changed(row): return Changed(**surviving(row), {argument})\n"
        )
