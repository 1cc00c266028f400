"""The steps of a migration, for tests that apply them one by one."""

from typing import Any

from pyraft_fast._commands.upgrades import COMPUTED_STEP
from pyraft_fast._store.agreement import LEVEL
from pyraft_fast._store.rules import COMPUTED_WRITES
from pyraft_fast.machines._versions.catalog.catalog import CatalogEntry
from pyraft_fast.machines._versions.migrating.migration import Migration
from pyraft_fast.machines._versions.serving.steps import step_words
from tests.unit.machines.bench import Bench
from tests.unit.machines.seats import First


def filled(level: int = LEVEL) -> Bench:
    run = Bench(First, level=level).migrate()
    run.command("seats.fill", 0, 300)
    return run


def step(run: Bench, *words: Any) -> None:
    entry = step_words(run.lineage, "migrate", *words)
    for _ in range(2):  # a step that is proposed twice runs once
        run.versions.apply(run.node, entry)


def switch(run: Bench) -> None:
    """Put version 2 in charge, and leave its items to later steps."""
    lineage, entry = run.lineage, CatalogEntry(2, run.lineage.newest.schema)
    if run.node.store.level < COMPUTED_WRITES:
        step(run, "switch", entry.encode(), {}, lineage.entry.encode(), 10, False)
        return
    lineage.migration = Migration(lineage, lineage.newest, run.versions.executor)
    words = lineage.migration.switch_step(entry, False)
    run.versions.apply(run.node, step_words(lineage, COMPUTED_STEP, *words))


def text(old: int) -> str:
    return f"<{old}>"
