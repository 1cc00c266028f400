"""One driver over the real Raft core, with a disk whose writes finish when the test says so."""

import asyncio
from pathlib import Path
from types import SimpleNamespace
from unittest.mock import MagicMock

import pytest

from pyraft_fast._base.thresholds import thresholds
from pyraft_fast._consensus.lease_notice import LeaseNotice
from pyraft_fast._consensus.resend import WAIT_SECONDS
from pyraft_fast._consensus.snapshots import disk_space
from pyraft_fast._consensus.transport.frames import FrameType
from pyraft_fast._consensus.transport.identity import REFUSED_REMOVED, Refusal
from pyraft_fast._consensus.transport.receiver import Caller
from pyraft_fast._ipc.ring import SOLE_VOTER
from pyraft_fast._native import _entry
from pyraft_fast._native._mailbox import NOT_ADDED
from pyraft_fast._native._wire import Frame, FrameReader, decode_message
from pyraft_fast._raft.messages import MessageKind
from pyraft_fast._raft.raft import Raft
from pyraft_fast._raft.reads import LEASE_WANTED_TICKS
from pyraft_fast._raft.work import Role
from tests.unit.consensus.lone_driver import LoneDriver, leading, until
from tests.unit.raft.lease_holder import leased
from tests.unit.raft.single import (
    CONFIG,
    accept,
    entry,
    lead,
    led_alone,
    members,
    message,
    raft_of,
)

pytestmark = pytest.mark.from_source


def test_a_turn_takes_what_lies_in_the_mailbox(tmp_path: Path) -> None:
    async def main() -> None:
        bench = LoneDriver(tmp_path, voters=1)
        await leading(bench)
        log = bench.driver.raft.log
        last = log.last
        bench.mailbox.put(1, 5, 1, b"one")
        bench.mailbox.add(1, b"two")
        bench.driver.wake()
        await bench.driver.changed()
        assert log.last == last + 1
        header = _entry.header(log.read(log.last, log.last + 1, 1000)[0].record)
        assert (header.start, header.batch, header.count) == (1, 5, 2)
        assert bench.mailbox.add(1, b"three") == NOT_ADDED
        bench.driver.close()

    asyncio.run(main())


def test_a_leader_hears_once_of_entries_that_were_written_together(tmp_path: Path) -> None:
    async def main() -> None:
        patient = CONFIG._replace(election_ticks_min=1000, election_ticks_max=2000)
        bench = LoneDriver(tmp_path, voters=3, config=patient)
        raft = bench.driver.raft
        for index in (1, 2, 3):
            news = {"index": index - 1, "log_term": index > 1, "entries": [entry(index, 1)]}
            raft.step(message(MessageKind.APPEND, "2", 1, **news))
            bench.driver.wake()
            await bench.driver.changed()
        assert len(bench.writes) == 3
        assert not bench.links.send.called, "before the disk has them"
        bench.disk_done()
        bench.links.send.assert_called_once()
        to, parts = bench.links.send.call_args.args
        reader = FrameReader()
        reader.feed(b"".join(parts))
        answer = decode_message("1", 1, to, next(reader.frames()))
        assert (to, answer.kind, answer.index) == ("2", MessageKind.APPEND_REPLY, 3)
        bench.driver.close()

    asyncio.run(main())


def test_a_batch_refused_by_a_full_leader_is_sent_again_when_there_is_room(tmp_path: Path) -> None:
    async def main() -> None:
        bench = LoneDriver(tmp_path, voters=1)
        await leading(bench)
        before = bench.resends
        raft = bench.driver.raft
        bench.propose(1, 1200)
        last = raft.log.last
        bench.propose(2, 10)
        bench.propose(3, 10)
        await bench.driver.changed()
        assert raft.log.last == last, "refused"
        assert bench.resends == before, "not while it is full"
        await until(lambda: bench.writes)
        bench.disk_done()
        await until(lambda: bench.resends > before)
        bench.propose(2, 10)
        assert raft.log.last == last + 1
        await bench.driver.changed()
        assert bench.resends == before + 1, "once"
        bench.driver.close()

    asyncio.run(main())


def test_a_batch_refused_and_room_made_in_one_turn_is_sent_again(tmp_path: Path) -> None:
    """The leader is never seen as full, so no role change can announce that it has room again."""

    async def main() -> None:
        bench = LoneDriver(tmp_path, voters=1)
        await leading(bench)
        before = bench.resends
        bench.propose(1, 1200)
        await bench.driver.changed()
        await until(lambda: bench.writes)
        bench.propose(2, 10)
        bench.disk_done()
        await bench.driver.changed()
        assert bench.resends == before + 1
        bench.driver.close()

    asyncio.run(main())


def test_a_batch_refused_by_another_node_is_sent_again_less_and_less_often(tmp_path: Path) -> None:
    async def main() -> None:
        patient = CONFIG._replace(election_ticks_min=1000, election_ticks_max=2000)
        bench = LoneDriver(tmp_path, voters=3, config=patient)
        caller = Caller("2", "host2:1", 2)
        refusal = Frame(FrameType.FORWARD_REFUSED, {}, memoryview(b""))
        waits: list[float] = []
        loop = asyncio.get_running_loop()
        for _ in range(3):
            asked_at = loop.time()
            bench.driver.peer_frame(caller, refusal)
            await until(lambda: bench.resends > len(waits))
            waits.append(loop.time() - asked_at)
        assert waits[0] >= WAIT_SECONDS * 0.9
        assert waits[1] >= WAIT_SECONDS * 1.9
        assert waits[2] >= WAIT_SECONDS * 3.9
        bench.driver.close()

    asyncio.run(main())


def test_the_founder_of_three_does_not_serve_since_a_learner_lost_its_files(tmp_path: Path) -> None:
    """Node 2 joined, was wiped and rejoined before it had a vote, so one disk holds everything."""
    alone = members(1)._replace(bootstrap=3)
    waiting = alone.with_added("2", "host2:1", 22).with_rejoined("2", "host2:1", 2)

    async def main() -> None:
        bench = LoneDriver(tmp_path, voters=1, membership=waiting)
        raft = bench.driver.raft
        await leading(bench)
        assert bench.serves
        assert not any(bench.serves)
        accept(raft, "2", raft.log.last)
        raft.propose_change("promote", "2", "", 0, 1000)
        bench.driver.wake()
        await until(lambda: bench.serves[-1])
        bench.driver.close()

    asyncio.run(main())


def test_a_removed_node_reports_its_removal_only_after_its_last_entries_are_published(
    tmp_path: Path,
) -> None:
    """The ring may be full, so the last entries may not be in it yet."""

    async def main() -> None:
        bench = LoneDriver(tmp_path, voters=3)
        driver_, raft = bench.driver, bench.driver.raft
        driver_.link_refused("3", Refusal(REFUSED_REMOVED, "it was removed"))
        assert raft.role is Role.REMOVED
        bench.publisher.is_blocked = True
        await driver_.changed()
        assert "removed" not in bench.roles
        bench.publisher.is_blocked = False
        driver_.wake()
        await driver_.changed()
        assert bench.roles[-1] == "removed"
        driver_.close()

    asyncio.run(main())


def test_entries_that_a_sync_commits_are_published_at_once(tmp_path: Path) -> None:
    async def main() -> None:
        bench = LoneDriver(tmp_path, voters=1)
        await leading(bench)
        bench.propose(1, 10)
        await until(lambda: bench.writes)
        bench.publisher.pump.reset_mock()
        bench.disk_done()
        bench.publisher.pump.assert_called_once_with(
            bench.driver.raft.log.last, bench.driver.raft.log
        )

    asyncio.run(main())


def test_committed_entries_are_published_before_the_next_write(tmp_path: Path) -> None:
    """A loop that writes its own log blocks meanwhile, so clients would wait for both writes."""

    async def main() -> None:
        bench = LoneDriver(tmp_path, voters=3)
        raft = bench.driver.raft
        lead(raft)
        bench.propose(1, 10)
        await until(lambda: bench.writes and bench.writes[-1].records)
        first = raft.log.last
        bench.disk_done()
        accept(raft, "2", first)
        bench.propose(2, 10)
        happened: list[tuple[str, int]] = []
        bench.publisher.pump.side_effect = lambda commit, _: happened.append(("published", commit))
        bench.on_write = lambda job: happened.append(("written", job.first_index))
        await bench.driver.changed()
        assert happened == [("published", first), ("written", first + 1)]

    asyncio.run(main())


def test_a_link_that_fails_as_it_is_sent_to_has_a_turn_of_its_own(tmp_path: Path) -> None:
    """The peer that is needed instead gets its missing entries then, not at the next event."""

    async def main() -> None:
        config = CONFIG._replace(election_ticks_min=1000, election_ticks_max=2000)
        bench = LoneDriver(tmp_path, voters=3, config=config)
        raft, driver_ = lead(bench.driver.raft), bench.driver
        pump = bench.publisher.pump
        await driver_.changed()
        bench.disk_done()
        for nid in ("2", "3"):
            accept(raft, nid, raft.log.last)
        await driver_.changed()
        driver_._timer.cancel()  # so that no tick causes a turn
        driver_._ticks.sleep(1)  # a turn would restart a timer that is skipping ticks
        bench.links.send.side_effect = lambda nid, _: nid != "2"
        turns = pump.call_count
        bench.propose(1, 1)
        await until(lambda: pump.call_count == turns + 2)
        driver_.close()

    asyncio.run(main())


@pytest.mark.parametrize(
    ("is_up", "lag", "fits", "fits_max", "kept"),
    [
        (False, 30, 100, 100, 5), (True, 3, 100, 100, 5), (True, 8, 100, 100, 8),
        (True, 30, 100, 100, 30), (False, 30, 2, 4, 3), (True, 4, 2, 6, 4), (True, 30, 2, 6, 7),
    ],
    ids=["dead", "near", "behind", "far behind", "long: dead", "long: behind", "long: too far"],
)  # fmt: skip
def test_behind_a_snapshot_a_tail_of_the_log_is_kept_and_more_for_live_peers(
    tmp_path: Path,
    monkeypatch: pytest.MonkeyPatch,
    is_up: bool,
    lag: int,
    fits: int,
    fits_max: int,
    kept: int,
) -> None:
    monkeypatch.setattr(thresholds, "tail_entries", 5)

    async def main() -> None:
        bench = LoneDriver(tmp_path, voters=1, membership=members(1, learners=1))
        bench.links.is_up.return_value = is_up
        bench.fits = {disk_space.TAIL_BYTES: fits, disk_space.TAIL_BYTES_MAX: fits_max}
        raft = bench.driver.raft
        await leading(bench)
        for number in range(1, 31):
            bench.propose(number, 10)
            await bench.driver.changed()
            bench.disk_done()
        await until(lambda: raft.log.commit == raft.log.last)
        index = raft.log.commit
        accept(raft, "2", index - lag)
        bench.driver.snapshots.taken(str(tmp_path / "snapshot"), index, raft.term)
        assert raft.log.first == index + 1 - kept
        bench.driver.close()

    asyncio.run(main())


def test_a_lease_shows_while_reads_ask_for_it_and_before_anything_is_sent(tmp_path: Path) -> None:
    async def main() -> None:
        bench = LoneDriver(tmp_path, voters=1)
        driver_, events = bench.driver, MagicMock()
        events.attach_mock(driver_.publisher.ring.post, "post")
        events.attach_mock(driver_.publisher.pump, "pump")
        await leading(bench)
        await driver_.changed()
        assert not events.post.called, "nobody asked"
        driver_.read(1, by_lease=False)
        await driver_.changed()
        commit = driver_.raft.log.commit
        shown, _, until_ms = events.post.call_args.args
        assert shown == commit
        assert 0 < until_ms - SOLE_VOTER <= driver_.raft.steady_ms + driver_.raft.config.lease_ms
        events.reset_mock()
        bench.propose(1, 10)
        await until(lambda: bench.writes)
        bench.disk_done()
        await until(lambda: driver_.raft.log.commit > commit)
        await driver_.changed()
        posted = [name for name, args, _ in events.mock_calls if args[0] == commit + 1]
        assert posted[:2] == ["post", "pump"], "nobody hears of a commit before it shows"
        driver_.close()

    asyncio.run(main())


def notice_of(raft: Raft) -> tuple[LeaseNotice, list[tuple[int, ...]]]:
    """Return a notice of the lease of `raft`, and the list of what is posted to it."""
    shown: list[tuple[int, ...]] = []
    return LeaseNotice(raft, SimpleNamespace(post=lambda *words: shown.append(words))), shown


def test_a_lease_shows_for_a_while() -> None:
    raft = led_alone()
    notice, shown = notice_of(raft)
    notice.show()
    assert shown == []
    notice.asked(by_lease=True)
    notice.show()
    notice.show()
    until_ms = raft.lease.until_ms(raft) + SOLE_VOTER
    assert [words[2] for words in shown] == [until_ms], "only what is new is posted"
    notice.tick(LEASE_WANTED_TICKS - 1)
    notice.show()
    assert len(shown) == 1
    notice.tick(5)
    notice.show()
    notice.show()
    assert shown[1:] == [(0, 0, 0)]


def test_a_linearizable_read_does_not_publish_the_lease_of_several_voters() -> None:
    notice, shown = notice_of(leased(raft_of()))
    notice.asked(by_lease=False)
    notice.show()
    assert shown == []
    notice.asked(by_lease=True)
    notice.show()
    assert 0 < shown[0][2] < SOLE_VOTER


def test_a_lease_is_taken_back_when_the_leader_steps_down() -> None:
    raft = led_alone()
    notice, shown = notice_of(raft)
    notice.asked(by_lease=True)
    notice.show()
    raft.become_follower(raft.term + 1, "")
    notice.show()
    assert [bool(words[2]) for words in shown] == [True, False]
