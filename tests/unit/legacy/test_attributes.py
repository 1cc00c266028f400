"""Attributes without an annotation, before they were replicated."""

from tests.unit.machines.bench import Bench
from tests.unit.machines.tickets import Tickets


def test_an_attribute_stays_in_its_process_below_level_4() -> None:
    run = Bench(Tickets, level=3)
    assert [run.command("tickets.next", "a")[0] for _ in range(2)] == [1, 2]
    assert not run(lambda m: m._fields.data)
    run.store.agree(run.store.agreement._replace(level=4))
    assert run.command("tickets.next", "a") == [1, None]  # as on a node that has restarted
