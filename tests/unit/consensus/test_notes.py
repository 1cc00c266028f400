"""Notes between serving processes: their order, and their bytes on the links."""

import asyncio
from collections.abc import Callable
from pathlib import Path

import pytest

from pyraft_fast._consensus.transport.frames import FrameType
from pyraft_fast._consensus.transport.receiver import Caller
from pyraft_fast._ipc.notes import REPORT_PREFIX
from pyraft_fast._native._wire import Frame, FrameReader
from tests.unit.consensus.lone_driver import LoneDriver, until

pytestmark = pytest.mark.from_source

REPORT = REPORT_PREFIX + b"sums"


def with_driver(folder: Path, test: Callable[[LoneDriver], object]) -> None:
    async def main() -> None:
        bench = LoneDriver(folder, voters=3)
        if asyncio.iscoroutine(waiting := test(bench)):
            await waiting
        bench.driver.close()

    asyncio.run(main())


def notes_sent(bench: LoneDriver) -> list[tuple[str, object]]:
    reader, found = FrameReader(), []
    for call in bench.links.send.call_args_list:
        nid, parts = call.args
        reader.feed(b"".join(parts))
        found += [(nid, frame.header) for frame in reader.frames() if frame.type == FrameType.NOTE]
    return found


def arrive(bench: LoneDriver, **header: object) -> None:
    bench.driver.peer_frame(Caller("2", "host2:1", 2), Frame(FrameType.NOTE, header, b""))


def test_a_turn_sends_the_reports_in_the_mailbox_as_ordinary_notes(tmp_path: Path) -> None:
    async def test(bench: LoneDriver) -> None:
        bench.mailbox.put_outgoing("2", REPORT, 7)
        bench.mailbox.put_outgoing("", REPORT, 0)
        await until(lambda: notes_sent(bench))
        assert notes_sent(bench) == [
            ("2", {"note": REPORT, "awaited": 7}),
            *[(nid, {"note": REPORT}) for nid in "123"],
        ]
        bench.publisher.expect.assert_called_once_with(7)

    with_driver(tmp_path, test)


def test_a_report_in_the_mailbox_leaves_before_a_note_from_the_pipe(tmp_path: Path) -> None:
    def test(bench: LoneDriver) -> None:
        bench.mailbox.put_outgoing("2", REPORT, 0)
        bench.driver.send_note("2", b"a testimony")
        assert notes_sent(bench) == [("2", {"note": REPORT}), ("2", {"note": b"a testimony"})]

    with_driver(tmp_path, test)


def test_reports_arrive_through_the_mailbox_while_it_has_room(tmp_path: Path) -> None:
    def test(bench: LoneDriver) -> None:
        arrive(bench, note=b"a testimony")
        bench.serving.note.assert_called_once_with("2", b"a testimony")
        for _ in range(20):
            arrive(bench, note=REPORT, awaited=7)
        taken = [*iter(bench.mailbox.take_incoming, None)]
        assert {*taken} == {("2", REPORT, 0)} and bench.serving.wake.call_count == len(taken)
        assert bench.serving.note.call_count == 1 + 20 - len(taken)
        assert bench.publisher.hasten.call_count == 20

    with_driver(tmp_path, test)
