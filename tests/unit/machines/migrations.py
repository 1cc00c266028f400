"""The steps of a migration, for tests that apply them one by one."""

from __future__ import annotations

from typing import Any

from pyraft_fast.machines.versions.catalog import CatalogEntry
from pyraft_fast.machines.versions.steps import step_words
from tests.unit.machines.bench import Bench
from tests.unit.machines.seats import First


def filled() -> Bench:
    run = Bench(First).migrate()
    run.command("seats.fill", 0, 300)
    return run


def step(run: Bench, *words: Any) -> None:
    entry = step_words(run.lineage, "migrate", *words)
    for _ in range(2):  # a step that is proposed twice runs once
        run.versions.apply(run.node, entry)


def switch(run: Bench) -> None:
    before = run.lineage.entry.encode()
    step(run, "switch", CatalogEntry(2, run.lineage.newest.schema).encode(), {}, before, 10, False)


def text(old: int) -> str:
    return f"<{old}>"
