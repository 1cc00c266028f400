"""On Python 3.10, release 0.8 records the quoted name in `list["Comment"]` as an opaque type."""

from dataclasses import dataclass
from pathlib import Path

import pytest

from pyraft_fast._store.agreement import LEVEL, LEVEL_MIN, MACHINES, Agreement
from pyraft_fast.errors import CommandError
from tests.unit.machines.bench import Bench, machine

# As that release describes a `Comment` there.
RECORDED = {"record": {".text": {"str": {}}, ".replies": {"list": {"[]": {"custom": {}}}}}}


@dataclass
class Comment:
    text: str
    replies: list["Comment"]  # noqa: UP037


@pytest.mark.parametrize("level", [4, 8])
def test_the_unchanged_program_opens_such_a_catalog(level: int) -> None:
    kind, thread = machine({"t": dict[str, Comment]}), Comment("why?", [Comment("because", [])])
    old = Bench(kind, level=level).migrate()
    old(lambda m: m.t.update(a=thread))
    entry = old.lineage.entry
    schema = {"t": {"table": entry.schema["t"]["table"] | {"[]": RECORDED}}}
    old.store.databases.enter(MACHINES).data["m"] = entry.but(schema=schema).encode()

    bench = Bench(kind, before=old, level=level)
    bench.lineage.examine()
    assert not bench.lineage.conflict
    for higher in LEVEL_MIN, LEVEL:
        bench.store.agree(Agreement(higher))
        assert bench.migrate()(lambda m: m.t["a"]) == thread
    assert b"custom" not in bench.lineage.entry.encode()


@pytest.mark.parametrize(
    ("level", "declared", "reason"),
    [(8, int, r"t\['a'\] cannot be read"), (LEVEL, str, "was stored with other fields")],
)
def test_a_type_that_is_opaque_indeed_keeps_its_protection(level, declared, reason) -> None:
    old = Bench(machine({"t": dict[str, list[Path]]}), level=level).migrate()
    old(lambda m: m.t.update(a=[Path("a")]))
    with pytest.raises(CommandError, match=reason):
        Bench(machine({"t": dict[str, list[declared]]}), before=old).migrate()
