"""Each command sees a microsecond of its own, also if it shares its log entry with others."""

from datetime import datetime, timedelta

import pytest

from pyraft_fast import Machine, RaftNode, Timers, raft, read, write
from pyraft_fast._commands.data_view import DataView
from pyraft_fast._storage.snapshot import read_meta
from pyraft_fast._store.agreement import LEVEL, Agreement
from pyraft_fast._store.store import Store
from pyraft_fast.testing import Cluster, _consensus
from tests.unit.server.fake import Client, FakeLog, running

TIME = "local time = redis.call('time') return time[1] * 1000000 + time[2]"
SCRIPT = f'EVAL "{TIME}" 0'


def stamp(node, words):
    first = DataView.now(node)
    assert DataView.now(node) == first
    return round(first * 1e6)


def end(node, words):
    node.store.set_ttl("k", DataView.now(node))


def serving(folder, log):
    """A node whose log stamps every entry with the same millisecond."""
    log.level = LEVEL
    return running(folder, log)


def add_handlers(node):
    node.worker.handler["stamp"] = [stamp, "we", 0, 0]
    node.worker.handler["peek"] = [stamp, "r", 0, 0]


def test_scripts_and_handlers_get_successive_microseconds(tmp_path):
    with serving(tmp_path, FakeLog()) as node, node.client() as client:
        add_handlers(node)
        times = client.ask("STAMP", SCRIPT, "STAMP") + client.ask(SCRIPT, "STAMP")
        times += client.ask("MULTI", "STAMP", "SET a 1", SCRIPT, "EXEC")[-1][::2]
        assert times == list(range(times[0], times[0] + 7))


def test_a_read_sees_the_latest_moment_and_uses_none_up(tmp_path):
    with serving(tmp_path, FakeLog()) as node, node.client() as client:
        add_handlers(node)
        client.ask("STAMP")
        first, *reads, last = client.ask("STAMP", "PEEK", f'EVAL_RO "{TIME}" 0', "STAMP")
        assert (reads, last, client.ask("PEEK")) == ([first, first], first + 1, last)


def test_a_moment_does_not_depend_on_who_has_asked_before(tmp_path):
    """A handler may log the time on the leader alone."""
    with serving(tmp_path, FakeLog()) as node, node.client() as client:
        add_handlers(node)
        first, _, last = client.ask("STAMP", "EVAL 'return 1' 0", "STAMP")
        assert last == first + 2


def test_a_deadline_of_now_has_passed_however_full_the_entry(tmp_path):
    with serving(tmp_path, FakeLog()) as node, node.client() as client:
        node.worker.handler["end"] = [end, "we", 0, 0]
        assert client.ask("SET k 1", *[SCRIPT] * 700, "END", "GET k")[-1] is None


def test_a_snapshot_has_the_latest_moment(tmp_path):
    log = FakeLog()
    with serving(tmp_path, log) as node, node.client() as client:
        *_, before, _ = client.ask(SCRIPT, SCRIPT, SCRIPT, "SAVE")
    path, log.snapshot_index, _ = log.snapshots[-1]
    log.snapshot_path = path
    assert read_meta(path).moment_us % 1000 == 2
    with serving(tmp_path, log) as node, node.client() as client:
        assert client.ask(SCRIPT) == before + 1


@pytest.mark.parametrize(
    ("level", "back_ms", "change_us"),
    [(11, 300, 0), (11, 3_600_000, -3_600_000_000), (10, 1, -1000)],
)
def test_moments_wait_for_a_corrected_drift_and_follow_a_clock_that_was_set(
    level, back_ms, change_us
):
    store = Store()
    store.agree(Agreement(level, shift_ms=10**12))
    store.begin(5000)
    before = store.moment_us
    store.agree(Agreement(level, shift_ms=10**12 - back_ms))
    assert store.moment_us == before + change_us
    store.begin(6000)
    assert store.moment_us == before + 1_000_000 - back_ms * 1000


class Chat(Machine):
    lines: dict[datetime, str]

    @write
    def say(self, text: str) -> None:
        assert self.now == self.now
        self.lines[self.now] = text

    @read
    def so_far(self) -> list[str]:
        return [self.lines[time] for time in sorted(self.lines) if time <= self.now]


@raft.write_handler
def relay(node, text: str):
    node.get_handler_func("chat.say")(node, ["chat.say", text])


def test_the_writes_of_a_machine_get_moments_that_all_nodes_go_on_from(monkeypatch):
    with Cluster(Chat, handlers=[relay]) as cluster:
        monkeypatch.setattr(_consensus, "ENTRY_SECONDS", 0)  # all entries share a millisecond
        for event in (bool, cluster.change_leader, cluster.restart):
            event()
            cluster[Chat].say("computed")
            cluster[Chat].say("computed")
            cluster.command("relay", "in a handler")
        assert cluster[Chat].so_far() == ["computed", "computed", "in a handler"] * 3


class Audit(Machine):
    count: int = 0

    @write
    def stamp(self) -> int:
        self.count += 1
        return round(self.now.timestamp() * 1e6)

    @read
    def peek(self) -> int:
        return round(self.now.timestamp() * 1e6)


@pytest.fixture
def audit(tmp_path):
    node = RaftNode("1", "127.0.0.1:0", folder=tmp_path, fsync="never", machines=[Audit], expect=1)
    with node, Client(node.settings.port) as client:
        yield client


def test_the_time_rises_in_a_pipeline_of_scripts_and_a_machines_writes(audit):
    times = audit.ask(*["AUDIT.STAMP", SCRIPT] * 10)
    _, _, (inside,), last = audit.ask("MULTI", SCRIPT, "EXEC", "AUDIT.STAMP")
    first, _, _, (later,) = audit.ask(SCRIPT, "MULTI", "AUDIT.STAMP", "EXEC")
    times += [inside, last, first, later]
    assert times == sorted(set(times))


@pytest.mark.parametrize("watch", [[], ["WATCH k"]])
def test_the_time_rises_in_a_transaction_of_scripts_and_a_machines_writes(audit, watch):
    times = []
    for order in ([SCRIPT, SCRIPT, "AUDIT.STAMP"], ["AUDIT.STAMP", SCRIPT]) * 5:
        *_, inside, after = audit.ask(*watch, "MULTI", *order * 3, "EXEC", SCRIPT)
        times += [*inside, after]
    assert times == sorted(set(times))


@pytest.mark.parametrize("peek", ["AUDIT.PEEK", f'EVAL_RO "{TIME}" 0'])
def test_a_read_sees_no_later_time_than_the_machines_write_behind_it(audit, peek):
    times = audit.ask(*[peek, "AUDIT.STAMP"] * 200)  # these take several batches
    for watch in ([], ["WATCH k"]):
        times += audit.ask(*watch, "MULTI", *[peek, "AUDIT.STAMP"] * 3, "EXEC")[-1]
    *_, (first,), _, last = audit.ask("AUDIT.STAMP", "MULTI", peek, "EXEC", *["AUDIT.STAMP"] * 2)
    assert times == sorted(times) and first < last


class Holds(Machine):
    is_due: list[bool]
    timers: Timers

    @write
    def hold(self) -> None:
        self.timers.after(1).release(self.now + timedelta(seconds=1))

    @write
    def release(self, until: datetime) -> None:
        self.is_due.append(self.now >= until)

    @read
    def verdicts(self) -> list[bool]:
        return self.is_due


def test_a_timer_never_runs_before_the_moment_of_its_write_plus_its_delay(monkeypatch):
    with Cluster(Holds, nodes=1) as cluster:
        monkeypatch.setattr(_consensus, "ENTRY_SECONDS", 0)
        for _ in range(5):
            cluster.command("eval", "return 1", 0)  # uses up a microsecond
            cluster[Holds].hold()
        cluster.pass_time(2)
        assert cluster[Holds].verdicts() == [True] * 5
