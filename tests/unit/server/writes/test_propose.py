"""When the proposer closes a batch, tested on a loop that is driven by hand."""

from typing import Any

import msgpack
import pytest

from pyraft_fast._base import limits
from pyraft_fast._commands.spec import READ, WRITE, CommandSpec
from pyraft_fast._server.bounds import bounds
from pyraft_fast._server.dispatch.bound_command import BoundCommand
from pyraft_fast._server.dispatch.requester import Requester
from pyraft_fast._server.dispatch.rounds import read_group
from pyraft_fast._server.machine_writes.routing import BatchRouter
from pyraft_fast._server.writes import propose
from pyraft_fast._server.writes.propose import Proposer
from pyraft_fast._store.targets import SYSTEM_TARGET
from tests.sim.loop import HandLoop

SOONER = (1 - propose.LEADERLESS_SHARE) * propose.ANSWER_SECONDS  # the timeout without a leader


class Pipe:
    """Records batches. It is `behind` until they are taken, and they may grow until then."""

    def __init__(self) -> None:
        self.counts: list[int] = []
        self.numbers: list[int] = []
        self.payloads: list[bytes] = []
        self.behind = False
        self.grows = False

    def propose(self, start: int, batch: int, count: int, payload: bytes) -> bool:
        self.counts.append(count)
        self.numbers.append(batch)
        self.payloads.append(payload)
        return self.grows

    def add(self, count: int, payload: bytes) -> bool:
        if self.grows:
            self.counts[-1] += count
            self.payloads[-1] += payload
        return self.grows

    def is_behind(self) -> bool:
        return self.behind


class PipedProposer:
    """A proposer that is serving, with a fake pipe and a loop that the test turns."""

    def __init__(self) -> None:
        self.loop = HandLoop()
        self.pipe = Pipe()
        self.proposer = Proposer(self.loop, [], lambda: None, lambda: None, BatchRouter({}))
        self.proposer.new_session(1, self.pipe)
        self.proposer.set_serving(True)
        self.loop.turn()

    def write(self, count: int) -> None:
        for _ in range(count):
            self.proposer.write(Requester(), ["SET", "key", "value"], 0)

    def turn(self, count: int) -> None:
        self.write(count)
        self.loop.turn()


def test_a_lone_batch_leaves_at_the_end_of_its_turn() -> None:
    bench = PipedProposer()
    bench.write(3)
    bench.loop.turn()
    assert bench.pipe.counts == [3]


def test_a_batch_grows_while_the_one_before_is_not_taken() -> None:
    bench = PipedProposer()
    bench.pipe.behind = True
    for _ in range(4):
        bench.write(2)
        bench.loop.turn()
    assert bench.pipe.counts == []
    bench.pipe.behind = False
    bench.write(1)
    bench.loop.turn()
    assert bench.pipe.counts == [9]


def test_a_batch_that_does_not_grow_waits_no_longer_than_a_few_turns() -> None:
    bench = PipedProposer()
    bench.pipe.behind = True
    bench.write(2)
    for _ in range(1 + propose.IDLE_TURNS_MAX):
        bench.loop.turn()
        assert bench.pipe.counts == []
    bench.loop.turn()
    assert bench.pipe.counts == [2]
    assert not bench.loop.ready


def test_a_batch_does_not_grow_for_long() -> None:
    bench = PipedProposer()
    bench.pipe.behind = True
    while not bench.pipe.counts:
        bench.write(1)
        bench.loop.turn()
        bench.loop.now += 0.0005
    assert 2 <= bench.pipe.counts[0] <= 6


def test_the_next_batch_may_grow_again() -> None:
    bench = PipedProposer()
    bench.pipe.behind = True
    for expected in ([2], [2, 2]):
        bench.write(2)
        for _ in range(2 + propose.IDLE_TURNS_MAX):
            bench.loop.turn()
        assert bench.pipe.counts == expected


def test_without_a_leader_nobody_asks_the_pipe() -> None:
    bench = PipedProposer()
    bench.proposer.set_serving(False)
    bench.pipe.behind = True
    bench.write(2)
    bench.loop.turn()
    assert (bench.pipe.counts, [*bench.loop.ready]) == ([], [])


def test_commands_join_the_batch_that_nobody_has_taken() -> None:
    bench = PipedProposer()
    bench.pipe.grows = True
    for count in (2, 3, 1):
        bench.turn(count)
    assert (bench.pipe.counts, bench.pipe.numbers, [*bench.loop.ready]) == ([6], [1], [])
    bench.pipe.grows = False
    bench.turn(4)
    bench.turn(1)
    assert (bench.pipe.counts, bench.pipe.numbers) == ([6, 4, 1], [1, 2, 3])
    assert [len(bench.proposer.applied(number)) for number in (1, 2, 3)] == [6, 4, 1]
    assert bench.proposer.flow.sent_bytes == 0


def test_a_batch_is_sent_again_as_it_is_and_grows_no_more() -> None:
    bench = PipedProposer()
    bench.pipe.grows = True
    bench.turn(2)
    bench.turn(3)
    bench.proposer.resend()
    assert bench.pipe.payloads[0] == bench.pipe.payloads[1]
    bench.turn(1)
    assert (bench.pipe.counts, bench.pipe.numbers) == ([5, 5, 1], [1, 1, 2])


def test_a_batch_of_another_session_does_not_grow() -> None:
    bench = PipedProposer()
    bench.pipe.grows = True
    bench.turn(2)
    bench.proposer.drop_session()
    bench.turn(1)
    bench.proposer.new_session(2, bench.pipe)
    bench.proposer.set_serving(True)
    bench.loop.turn()
    assert (bench.pipe.counts, bench.pipe.numbers) == ([2, 1], [1, 1])


def test_a_batch_whose_clients_were_told_does_not_grow() -> None:
    bench = PipedProposer()
    bench.pipe.grows = True
    bench.turn(2)
    bench.proposer.sweep(bench.loop.now + 60)
    bench.turn(1)
    assert bench.pipe.counts == [2, 1]


def test_a_batch_grows_to_no_more_commands_than_an_entry_may_have() -> None:
    bench = PipedProposer()
    bench.pipe.grows = True
    bench.turn(limits.BATCH_COMMANDS_SOFT - 2)
    bench.turn(3)
    bench.turn(2)
    assert bench.pipe.counts == [limits.BATCH_COMMANDS_SOFT - 2, 5]


def test_bytes_in_flight_are_bounded_but_a_lone_batch_is_always_sent(monkeypatch) -> None:
    bench = PipedProposer()
    proposer = bench.proposer
    size = limits.BATCH_BYTES_SOFT  # closes a batch
    monkeypatch.setattr(bounds, "window_bytes_min", size * 5 // 2)
    proposer.flow.bytes_max = size * 5 // 2
    for _ in range(4):
        proposer.write(Requester(), ["SET", "key", "x" * size], 0)
    bench.loop.turn()
    assert bench.pipe.numbers == [1, 2]
    for number in (1, 2):
        proposer.applied(number)
        bench.loop.turn()
        assert bench.pipe.numbers == list(range(1, number + 3))
    for number in (3, 4):
        proposer.applied(number)
    proposer.write(Requester(), ["SET", "key", "x" * 3 * size], 0)
    assert bench.pipe.numbers == [1, 2, 3, 4, 5], "more than the bound, but alone"


class Told(Requester):
    """A requester that records its replies."""

    def __init__(self) -> None:
        super().__init__()
        self.answers: list[str] = []

    def deliver(self, value: Any, source: Any) -> None:
        self.answers.append(type(value).__name__)


def test_a_read_before_a_write_is_answered_as_soon_as_without_it() -> None:
    bench = PipedProposer()
    proposer, reader = bench.proposer, Told()
    proposer.set_serving(False)
    group = read_group("linearizable")
    group.deadline = bench.loop.now + 0.5  # it has already waited a long time
    reader.queue_read(group, BoundCommand("get", print, {}), ["get", "k"])
    proposer.write(reader, ["set", "k", "v"], 0)
    proposer.sweep(bench.loop.now + 0.4 - SOONER)
    assert reader.answers == []
    proposer.sweep(bench.loop.now + 0.5 - SOONER)
    assert reader.answers == ["TryAgain", "ClusterDown"]


@pytest.mark.parametrize("is_sent", [False, True])
def test_a_write_in_an_older_batch_does_not_time_out_before_earlier_writes_of_its_client(
    is_sent: bool,
) -> None:
    """One client writes twice. Its second write shares a batch that has already been waiting."""
    bench = PipedProposer()
    proposer, writer = bench.proposer, Told()
    proposer.write(writer, ["set", "k", "1"], 0)
    bench.loop.turn()
    assert bench.pipe.counts == [1]
    proposer.set_serving(is_sent)
    proposer.write(writer, ["set", "k", "2"], 0)
    proposer.open.born -= 2
    bench.loop.turn()
    late = bench.loop.now + propose.ANSWER_SECONDS - 2 - (0 if is_sent else SOONER)
    proposer.sweep(late - 0.01)
    assert writer.answers == []
    proposer.sweep(late)
    assert writer.answers == ["Uncertain", "Uncertain" if is_sent else "ClusterDown"]


def test_without_a_leader_the_answer_comes_before_quick_clients_give_up() -> None:
    """An election that finishes within that time causes no errors."""
    bench = PipedProposer()
    proposer, sender, waiter = bench.proposer, Told(), Told()
    proposer.write(sender, ["incr", "n"], 0)
    bench.loop.turn()
    proposer.set_serving(False)
    proposer.write(waiter, ["incr", "n"], 0)
    began = bench.loop.now
    proposer.sweep(began + 1.5)
    assert sender.answers == waiter.answers == []
    proposer.set_serving(True)
    proposer.sweep(began + limits.LEADERLESS_SECONDS_MAX)
    assert sender.answers == waiter.answers == [], "somebody leads: it may yet succeed"
    proposer.set_serving(False)
    proposer.sweep(began + limits.LEADERLESS_SECONDS_MAX - 0.1)
    assert (sender.answers, waiter.answers) == (["Uncertain"], ["ClusterDown"])


@pytest.mark.parametrize("is_open", [False, True])
def test_a_system_command_does_not_fail_with_the_write_that_it_has_overtaken(is_open: bool) -> None:
    """It still has a time limit of its own, or such commands would pile up without a leader."""
    bench = PipedProposer()
    proposer, writer, began = bench.proposer, Told(), bench.loop.now
    proposer.set_serving(False)
    proposer.write(writer, ["incr", "n"], 0)
    proposer.write_ahead(["late"], SYSTEM_TARGET)
    bench.loop.now += 1
    if not is_open:
        bench.loop.turn()
    proposer.write_ahead(["second"], SYSTEM_TARGET)
    proposer.write_ahead(["first"], SYSTEM_TARGET)

    proposer.sweep(began + limits.LEADERLESS_SECONDS_MAX + 0.1)
    assert writer.answers == ["ClusterDown"]
    proposer.set_serving(True)
    bench.loop.turn()
    assert [msgpack.unpackb(payload)[1] for payload in bench.pipe.payloads] == ["first", "second"]
    assert proposer.flow.unsent_bytes == 0


@pytest.mark.parametrize("is_sent", [False, True])
def test_an_overdue_system_command_is_reported_as_dropped_only_if_it_was_never_sent(is_sent):
    bench, drops = PipedProposer(), []
    bench.proposer.set_serving(is_sent)
    bench.proposer.write_ahead(["step"], SYSTEM_TARGET, lambda: drops.append("step"))
    bench.loop.turn()
    bench.proposer.sweep(bench.loop.now + 60)
    assert not bench.proposer.is_awaited
    assert drops == ([] if is_sent else ["step"])


def test_a_write_that_has_waited_joins_no_batch_with_a_later_deadline() -> None:
    bench = PipedProposer()
    bench.pipe.grows = True
    for waited in (0, 0, 2):
        bench.proposer.write(Requester(), ["set", "k", "v"], 0)
        bench.proposer.open.born -= waited
        bench.loop.turn()
    assert (bench.pipe.numbers, bench.pipe.counts) == ([1, 2], [2, 1])


def waiting(bench: PipedProposer, requester: Requester, rows: str, waited: float) -> None:
    """Queue reads ("r") and presumably idle writes ("w") that have waited `waited` seconds."""
    group = read_group("linearizable", confirmed=True)
    group.deadline = bench.loop.now - waited + propose.ANSWER_SECONDS
    for kind in rows:
        row = BoundCommand.for_calls(
            CommandSpec("name", kind=READ if kind == "r" else WRITE), print, {}
        )
        requester.queue_read(group, row, ["name", "key"])


def test_a_slow_reader_does_not_shorten_the_deadlines_of_other_clients() -> None:
    bench = PipedProposer()
    proposer, slow, quick = bench.proposer, Told(), Told()
    proposer.write(quick, ["set", "k", "v"], 0)
    waiting(bench, slow, "w", 60.0)
    slow.counts_from = proposer._loop.time()
    proposer.propose_queued(slow)
    proposer.sweep(bench.loop.now + propose.ANSWER_SECONDS - 0.1)
    assert slow.answers == quick.answers == []
    proposer.sweep(bench.loop.now + propose.ANSWER_SECONDS)
    assert slow.answers == quick.answers == ["ClusterDown"]


def test_piggybacked_reads_between_waiting_writes_stay_within_their_limit() -> None:
    """The remaining reads stay queued on their connection, as do the commands after them."""
    bench = PipedProposer()
    piggybacks_left, requester = limits.BATCH_READS_MAX, Told()
    waiting(bench, requester, "w" + "r" * 3 * piggybacks_left + "wrw", 0.0)
    bench.proposer.propose_queued(requester)
    assert len(bench.proposer.open.ops) == 1 + piggybacks_left
    assert (requester.noop_writes, requester.waiting) == (2, 3 * piggybacks_left + 4)
    writes = [command.write for _, command, _ in requester.withdraw_reads()]
    assert writes == [False] * 2 * piggybacks_left + [True, False, True]


def test_a_write_that_waited_at_the_gate_keeps_part_of_its_time() -> None:
    bench, client = PipedProposer(), Told()
    bench.proposer.write(client, ["set", "k", "v"], 0)
    bench.proposer.backdate(bench.loop.now - 60)
    bench.loop.turn()
    bench.proposer.sweep(bench.loop.now + 0.5)
    assert client.answers == []
    bench.proposer.sweep(bench.loop.now + 0.7)
    assert client.answers == ["Uncertain"]


def test_a_write_that_waited_behind_others_does_not_blame_a_missing_leader() -> None:
    bench, writer, errors = PipedProposer(), Told(), []
    writer.refuse = errors.append
    bench.proposer.flow.sent_max = 1
    for requester in (Told(), writer):
        bench.proposer.write(requester, ["incr", "n"], 0)
        bench.loop.turn()
    bench.proposer.sweep(bench.loop.now + limits.ANSWER_SECONDS_MAX)
    assert errors[0].wire().startswith("CLUSTERDOWN earlier writes have not reached a majority")
