"""The old version keeps serving while the leader converts a large table."""

from pyraft_fast import converts
from pyraft_fast._commands.upgrades import COMPUTED_STEP, MIGRATE
from pyraft_fast.machines._versions.catalog.catalog import CatalogEntry
from pyraft_fast.machines._versions.jobs.recording import record
from pyraft_fast.machines._versions.migrating.migration import Migration
from pyraft_fast.machines._versions.serving.steps import step_words
from tests.unit.machines.bench import Base, Bench


class Euros(Base, name="m"):
    prices: dict[int, int]


class Cents(Base, name="m", version=2, earlier=[Euros]):
    prices: dict[int, int]

    @converts("prices")
    def to_cents(old: int) -> int:
        return 100 * old


def test_a_table_can_be_cleared_and_refilled_before_the_switch():
    old = Bench(Euros).migrate()
    old(lambda m: m.prices.update(dict.fromkeys(range(100), 1)))
    bench = Bench(Cents, before=old)
    lineage = bench.lineage
    migration = lineage.migration = Migration(lineage, lineage.newest, bench.versions.executor)
    converter = migration.conversions["prices"]
    converter.follow()
    while converter.left:
        item = [*converter.take(), None]
        bench.versions.apply(None, step_words(lineage, MIGRATE, "load", "m.prices", item))

    bench(lambda m: (m.prices.clear(), m.prices.update({7: 2})))

    switch = migration.switch_step(CatalogEntry(**record(lineage, lineage.newest)), is_small=True)
    bench.versions.apply(None, step_words(lineage, COMPUTED_STEP, *switch))
    assert bench(lambda m: m.prices.copy()) == {7: 200}
