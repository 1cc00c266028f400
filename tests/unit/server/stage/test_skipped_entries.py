"""The stage proposes its batches again only if a skipped entry shows that it has to."""

from __future__ import annotations

from pathlib import Path
from types import SimpleNamespace

from pyraft_fast._ipc.pipe import Uncomputed
from pyraft_fast._native._entry import Batch
from tests.unit.server.fake import FakeLog, eventually, running, service


def test_earlier_copies_of_batches_in_flight_cause_no_new_ones(tmp_path: Path) -> None:
    log, batch, numbers = FakeLog(), Batch(), range(1, 21)
    batch.add(["set", "key", "value"], 0)
    payload = batch.take()
    with running(tmp_path, log) as node:
        eventually(lambda: service(node).availability.is_current)
        shard, sent = service(node).shard, []
        node.consensus().pass_on = sent.append

        def send_and_skip() -> None:
            for number in numbers:
                shard.stage.add(Uncomputed(78, 1, number, 1, 1, payload))
            while len(sent) < len(numbers):
                shard.stage.run()
            for number in numbers:
                head = SimpleNamespace(incarnation=78, start=1, batch=number, time_ms=0)
                shard.applier.results.on_skipped(head, None)
                shard.stage.run()

        node.in_loop(send_and_skip)
        assert [entry.batch for entry in sent] == [*numbers]
