"""The driver proposes a batch again only if it has to, and disturbs no other batch."""

from pathlib import Path
from types import SimpleNamespace

from pyraft_fast._ipc.pipe import BatchToExecute
from pyraft_fast._native._entry import Batch
from pyraft_fast._server.clients.program.calls import Call
from pyraft_fast.future import Future
from tests.support.spies import spy
from tests.unit.server.fake import FakeLog, eventually, running, service


def test_earlier_copies_of_batches_in_flight_cause_no_new_ones(tmp_path: Path) -> None:
    log, batch, numbers = FakeLog(), Batch(), range(1, 21)
    batch.add(["set", "key", "value"], 0)
    payload = batch.take()
    with running(tmp_path, log) as node:
        eventually(lambda: service(node).availability.is_current)
        replica, sent = service(node).replica, []
        node.consensus().pass_on = lambda *batches: sent.extend(batches)

        def send_and_skip() -> None:
            for number in numbers:
                replica.machines.driver.batch_arrived(BatchToExecute(78, 1, number, 1, 1, payload))
            while len(sent) < len(numbers):
                replica.machines.driver.run()
            for number in numbers:
                head = SimpleNamespace(incarnation=78, start=1, batch=number, time_ms=0)
                replica.machines.driver.entry_skipped(head, None)
                replica.machines.driver.run()

        node.in_loop(send_and_skip)
        assert [entry.batch for entry in sent] == [*numbers]


def test_writes_do_not_join_an_entry_that_the_pipeline_has_sent_since(tmp_path: Path) -> None:
    log, batch = FakeLog(), Batch()
    batch.add(["set", "key", "value"], 0)
    with running(tmp_path, log) as node:
        eventually(lambda: service(node).availability.is_current)
        replica, consensus, added = service(node).replica, node.consensus(), []
        consensus.propose = lambda *batch: True  # it has room, and consensus has yet to take it
        consensus.add = spy(lambda *_: True, added)

        def write() -> None:
            service(node).call(Call(["incr", "n"], 0, Future()))
            replica.paths.proposer.end_turn()

        def write_around_the_pipeline() -> None:
            write()
            write()
            assert len(added) == 1
            own = replica.log.applier.incarnation, replica.paths.proposer.start
            replica.machines.driver.batch_arrived(BatchToExecute(*own, 99, 1, 1, batch.take()))
            replica.machines.driver.run()
            write()
            assert len(added) == 1

        node.in_loop(write_around_the_pipeline)
