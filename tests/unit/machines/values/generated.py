"""Generated types and values. As a program, it prints how the importable release stores them."""

import random
import sys

from pyraft_fast.errors import CommandError
from pyraft_fast.testing import Cluster
from tests.unit.machines.programs import kinds, scope


def drawn(seed, count=4):
    """A type, and some values of it."""
    rng = random.Random(seed)
    kind = kinds.Kinds(rng).any(3)
    names = scope.load(kinds.declarations(kinds.Changes(), kind))
    return eval(kind.text, names), [eval(kinds.value(rng, kind), names) for _ in range(count)]


TABLE = """
class Rows(Machine):
    rows: dict[{key}, {row}]
    by_fields = Index("rows", "f2", "f1")
    by_key = Index.by_key("rows")

    @write
    def step(self, at: int) -> str:
        key, row = STEPS[at]
        self.rows[key] = row
        return self.order()

    @read
    def order(self) -> str:
        # Before level 12, only a subscript found the rows with None, and nothing those with NaN.
        plain = [key for key, row in self.rows.items() if "nan" not in exactly(row).lower()]
        unset = [key for key in self.by_fields[None].keys() if key in plain]
        others = [key for key in self.by_fields.keys() if key in plain and key not in unset]
        return exactly([others, unset, self.by_key.keys()])
"""


def history(seed):
    """The stored bytes of a table, and the order of its indexes, while rows are replaced."""
    rng = random.Random(seed)
    draw = kinds.Kinds(rng)

    def row_kind():
        optional = kinds.union(draw.simple(kinds.SORTABLE), kinds.NONE)
        fields = [draw.any(2), draw.simple(kinds.SORTABLE), optional]
        return draw.record(rng.choice([*kinds.RECORDS]), fields)

    key = draw.allowed(draw.key, lambda kind: kind.has("path", "address"))
    row = draw.allowed(row_kind, lambda kind: kind.has(*kinds.NEWER))
    source = kinds.declarations(kinds.Changes(), key, row)
    names = scope.load(source + TABLE.format(key=key.text, row=row.text))
    steps = [f"{kinds.value(rng, key, is_key=True)}, {kinds.value(rng, row)}" for _ in range(12)]
    names.update(STEPS=[eval(step, names) for step in steps], exactly=scope.exactly)
    with Cluster(names["Rows"], nodes=1) as cluster:
        rows = cluster[names["Rows"]]
        for at in range(len(steps)):
            try:
                orders = rows.step(at), rows.order()
            except CommandError:  # both releases must refuse the same rows
                orders = None, rows.order()
            yield orders, dict(cluster.node.store.databases.enter("rows.rows").data)


if __name__ == "__main__":
    for seed in range(int(sys.argv[1])):
        print(seed, ascii([*history(seed)]))
