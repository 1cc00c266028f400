"""Starting, snapshots, expiry, callbacks and stopping of an engine."""

import asyncio
import os
import signal
import socket
import time
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest

from pyraft_fast import common
from pyraft_fast._ipc.pipe import RoleStatus
from pyraft_fast._runtime.fork import NICENESS
from pyraft_fast._server.process import engine, engine_calls
from pyraft_fast._server.snapshots import loader, policy, snapshot
from pyraft_fast._storage.snapshot import read_items, read_meta
from pyraft_fast.errors import StartError, StorageError, TryAgain
from pyraft_fast.future import Future
from tests.support.platform import LINUX_ONLY
from tests.support.spies import spy
from tests.unit.server.fake import FakeLog, FakeNode, eventually, running, service


def test_a_folder_is_used_once(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(engine.lock_folder, "__defaults__", (0.0,))
    with (
        running(tmp_path),
        pytest.raises(StartError, match=f"{tmp_path}.*process {os.getpid()}"),
    ):
        FakeNode(tmp_path).engine.start()
    with running(tmp_path):
        pass


def test_unusable_folders_and_ports_are_named(tmp_path: Path) -> None:
    (tmp_path / "file").write_text("")
    with pytest.raises(StartError, match="file/data"):
        FakeNode(tmp_path / "file" / "data").engine.start()
    with socket.socket() as taken:
        taken.bind(("127.0.0.1", 0))
        taken.listen()
        port = taken.getsockname()[1]
        node = FakeNode(tmp_path / "n", port=port)
        with pytest.raises(StartError, match=f"port {port} .*in use"):
            node.engine.start()
    with running(tmp_path / "n"):
        pass


def test_start_and_stop_may_be_repeated(tmp_path: Path) -> None:
    node = FakeNode(tmp_path)
    for number in range(3):
        node.engine.start()
        node.engine.start()
        assert node.engine.calls.submit(["INCR", "n"]).get(5) == number + 1
        node.engine.stop()
        node.engine.stop()
        assert not node.engine.thread.running
        assert node.engine.join(1)


def test_callbacks_run_in_order_after_the_change(tmp_path: Path) -> None:
    log = FakeLog()
    node = FakeNode(tmp_path, log)
    states: list[str] = []
    node.on_leader = lambda: states.append(node.engine.status.role)  # type: ignore[attr-defined]
    node.engine.start()
    eventually(lambda: "on_ready" in node.events)
    assert node.events[0] == "on_start"
    node.in_loop(lambda: node.consensus().events.role(RoleStatus("follower", 2, "2", "h:1", True)))
    node.in_loop(lambda: node.consensus().events.role(RoleStatus("candidate", 3, "", "", False)))
    node.engine.stop()
    assert states == ["leader"]
    assert node.events == [
        "on_start", "on_ready", "on_leader_lost", "on_follower", "on_candidate", "on_shutdown",
    ]  # fmt: skip


def test_a_leader_shows_as_one_when_it_has_applied_the_log_up_to_its_term(tmp_path: Path) -> None:
    log = FakeLog()
    log.role = RoleStatus("leader", 1, "1", "127.0.0.1:1", True)
    with running(tmp_path, log) as node, node.client() as client:
        eventually(lambda: "on_ready" in node.events)
        assert node.engine.status.role != "leader"
        assert "on_leader" not in node.events
        log.append_commands(["SET", "k", "v"])  # an entry of term 1
        node.in_loop(node.consensus().pump)
        assert client.ask("GET k") == "v"
        eventually(lambda: node.engine.status.role == "leader")
        eventually(lambda: "on_leader" in node.events)


def test_a_failing_callback_harms_nobody(tmp_path: Path) -> None:
    node = FakeNode(tmp_path)

    def fail() -> None:
        raise ValueError("callback")

    node.on_leader = fail  # type: ignore[attr-defined]
    node.engine.start()
    try:
        eventually(lambda: "on_ready" in node.events)
        assert node.engine.calls.submit(["SET", "k", "v"]).get(5) is True
    finally:
        node.engine.stop()
    assert node.events[-1] == "on_shutdown"


def test_checkpoint_writes_what_is_applied(tmp_path: Path) -> None:
    log = FakeLog()
    log.time_ms = int(time.time() * 1000)  # else the key is overdue, and the leader proposes
    with running(tmp_path, log) as node, node.client() as client:
        client.ask("SET k v", "RPUSH list a b", "PEXPIRE k 100000", "SADD s x")
        path = node.engine.requests.checkpoint().get(20)
        meta = read_meta(path)
        assert meta.index == len(log.records) == node.engine.status.snapshot_index
        assert meta.cluster == 9
        assert meta.sessions == node.engine.thread.service.replica.log.applier.sessions.copy()
        assert {item.key: item.deadline_ms for item in read_items(path)} == {
            "k": log.time_ms + 100_000,
            "list": None,
            "s": None,
        }
        eventually(lambda: log.snapshots == [(path, meta.index, 1)])
        copy = str(tmp_path / "copy.dat")
        client.ask("SET more 1")
        assert node.engine.requests.checkpoint(copy).get(20) == copy
        assert read_meta(copy).index == meta.index + 1
        assert client.ask("CHECKPOINT") is not None
        eventually(lambda: "on_snapshot" in node.events)


def test_snapshots_come_by_themselves(tmp_path: Path) -> None:
    log = FakeLog()
    with running(tmp_path, log, log_max=50) as node, node.client() as client:
        for _ in range(4):
            client.ask(*["INCR n"] * 30)
        eventually(lambda: log.snapshots)
        assert log.snapshots[0][1] < len(log.records) + 1


def test_by_default_a_snapshot_also_waits_for_a_log_that_is_worth_it(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    log = FakeLog()
    monkeypatch.setattr(common, "CONF_LOG_MAX", 50)
    monkeypatch.setattr(common, "LOG_MAX_DEFAULT", 50)
    monkeypatch.setattr(policy, "LOG_BYTES_MIN", 100_000)
    with running(tmp_path, log) as node, node.client() as client:
        client.ask(*["INCR n"] * 60)
        writer = node.engine.thread.service.replica.log.saving.writer
        assert not writer.busy and log.snapshots == []
        client.ask(*["SET k " + 40_000 * "x"] * 3)
        eventually(lambda: log.snapshots)
        assert writer.last_bytes == os.path.getsize(log.snapshots[0][0])
        monkeypatch.setattr(policy, "LOG_COMMANDS_MAX", 60)  # these would be slow to replay
        client.ask(*["INCR n"] * 70)
        assert not writer.busy and len(log.snapshots) == 1, "to load the data takes longer"
        monkeypatch.setattr(policy, "ITEM_BYTES", 1000)
        client.ask(*["INCR n"] * 70)
        eventually(lambda: len(log.snapshots) == 2)
        monkeypatch.setattr(policy, "LOG_COMMANDS_MAX", 10_000)
        monkeypatch.setattr(common, "CONF_LOG_MAX", 60)  # if the user sets it, only commands count
        client.ask(*["INCR n"] * 70)
        eventually(lambda: len(log.snapshots) == 3)


def test_large_values_are_loaded_in_as_many_slices(tmp_path: Path) -> None:
    log = FakeLog()
    with running(tmp_path, log) as node, node.client() as client:
        for number in range(5):
            node.engine.calls.submit(["SET", f"k{number}", 100_000 * "x"]).get(5)
        client.ask(*[f"SET s{number} x" for number in range(100)])
        path = node.engine.requests.checkpoint().get(20)
        subsystem = node.engine.thread.service.replica.log
        steps = node.in_loop(lambda: len(list(subsystem.loading_steps(path))))
        assert steps == 6, "one for each large value, and one for all small ones"
        assert client.ask("STRLEN k4", "GET s99") == [100_000, "x"]


def test_a_few_large_values_make_a_log_long_enough(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    log = FakeLog()
    monkeypatch.setattr(policy, "LOG_BYTES_MAX", 100_000)
    with running(tmp_path, log) as node, node.client() as client:
        client.ask("SET k " + 40_000 * "x")
        assert not node.engine.thread.service.replica.log.saving.writer.busy and log.snapshots == []
        client.ask(*["SET k " + 40_000 * "x"] * 2)
        eventually(lambda: log.snapshots)


def test_the_log_never_forgets_what_no_snapshot_holds(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """This holds for tiny entries too: beyond that count, the oldest could not be located."""
    log = FakeLog()
    monkeypatch.setattr(policy, "SNAPSHOT_ENTRIES_MAX", 20)
    with running(tmp_path, log) as node, node.client() as client:
        eventually(lambda: client.ask("INCR n") and len(log.snapshots) >= 2)
        first, second = (index for _, index, _ in log.snapshots[:2])
        assert first == 20 and second >= 40


def test_a_snapshot_that_failed_is_due_again(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    log = FakeLog()
    monkeypatch.setattr(snapshot, "RETRY_SECONDS", 0.0)
    node = FakeNode(tmp_path, log, log_max=30)
    node.engine.start()
    try:
        node.in_loop(lambda: node.data.update({"odd one": {1, 2, 3}}))  # no handler may do that
        for _ in range(30):
            node.engine.calls.submit(["INCR", "n"]).get(5)
        writer = node.engine.thread.service.replica.log.saving.writer
        eventually(lambda: writer.failures)
        node.engine.calls.submit(["DEL", "odd one"]).get(5)
        eventually(lambda: not writer.busy)
        node.engine.calls.submit(["INCR", "n"]).get(5)  # one command is enough
        eventually(lambda: log.snapshots)
    finally:
        node.engine.stop()


@LINUX_ONLY
def test_the_writing_process_gives_way(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    def tell(*_: Any, **__: Any) -> None:
        raise StorageError(f"nice {os.nice(0)}, policy {os.sched_getscheduler(0)}")

    monkeypatch.setattr(snapshot, "write_temporary", tell)
    with running(tmp_path, FakeLog()) as node, node.client() as client:
        client.ask("SET k v")
        wanted = f"nice {min(os.nice(0) + NICENESS, 19)}, policy {os.SCHED_BATCH}"
        with pytest.raises(StorageError, match=wanted):
            node.engine.requests.checkpoint().get(20)
        assert os.sched_getscheduler(0) == os.SCHED_OTHER


def test_an_orphan_writes_no_snapshot(monkeypatch: pytest.MonkeyPatch) -> None:
    exits: list[int] = []
    monkeypatch.setattr(os, "_exit", exits.append)
    check_abort = snapshot.parent_watch()
    check_abort()
    assert exits == []
    monkeypatch.setattr(os, "getppid", lambda: 1)
    check_abort()
    assert exits == [1]


def test_a_snapshot_that_fails_says_why_and_is_not_the_end(tmp_path: Path) -> None:
    log = FakeLog()
    node = FakeNode(tmp_path, log)
    node.engine.start()
    try:
        node.engine.calls.submit(["SET", "k", "v"]).get(5)
        node.in_loop(lambda: node.data.update({"odd one": {1, 2, 3}}))  # no handler may do that
        with pytest.raises(StorageError, match="odd one"):
            node.engine.requests.checkpoint().get(20)
        assert log.snapshots == []
        node.engine.calls.submit(["DEL", "odd one"]).get(5)
        assert read_meta(node.engine.requests.checkpoint().get(20)).keys == 1
    finally:
        node.engine.stop()


def test_a_snapshot_is_written_when_consensus_lacks_one(tmp_path: Path) -> None:
    log = FakeLog()
    with running(tmp_path, log) as node, node.client() as client:
        client.ask("SET k v")
        node.in_loop(lambda: node.consensus().events.snapshot())
        eventually(lambda: log.snapshots)
        assert log.snapshots[0][1] == node.engine.status.applied_index


def test_a_writing_process_that_is_killed_leaves_nothing_behind(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """For example, it may run out of memory. Each attempt uses a different file name."""
    write = snapshot.write_temporary

    def die(path: str, meta: Any, items: Any, check_abort: Any) -> None:
        write(path, meta, items, check_abort=lambda: os.kill(os.getpid(), signal.SIGKILL))

    monkeypatch.setattr(snapshot, "write_temporary", die)
    with running(tmp_path, FakeLog()) as node, node.client() as client:
        client.ask("SET k v")
        with pytest.raises(StorageError, match="ended with status -9"):
            node.engine.requests.checkpoint().get(20)
        assert not list(tmp_path.rglob("*.tmp"))


def test_all_who_want_a_snapshot_meanwhile_get_the_next_one(tmp_path: Path) -> None:
    log = FakeLog()
    with running(tmp_path, log) as node, node.client() as client:
        client.ask("SET k v")
        serving = service(node).replica.log
        copy = str(tmp_path / "copy.dat")
        futures = [Future() for _ in range(50)]
        timers: list[Any] = []

        def ask_all() -> None:
            call_later = service(node).loop.call_later
            with pytest.MonkeyPatch.context() as patch:
                patch.setattr(
                    serving.saving,
                    "_loop",
                    SimpleNamespace(call_later=spy(call_later, timers)),
                )
                for future in futures[:-1]:
                    serving.saving.want(future, None)
                serving.saving.want(futures[-1], copy)

        service(node).loop.call_soon_threadsafe(ask_all)
        paths = [future.get(20) for future in futures]
        assert len(timers) == 1
        assert paths[-1] == copy
        assert len(set(paths[1:-1])) == 1
        eventually(lambda: len(log.snapshots) == 2)  # one for the first, one for all the others
        assert not serving.saving.writer.busy


def test_callers_that_await_the_next_snapshot_fail_when_the_node_stops(tmp_path: Path) -> None:
    with running(tmp_path, FakeLog()) as node, node.client() as client:
        client.ask("SET k v")
        serving = service(node).replica.log
        futures = [Future() for _ in range(3)]

        def ask_and_stop() -> None:
            for future in futures:
                serving.saving.want(future, None)
            service(node).stop(0.0)

        service(node).loop.call_soon_threadsafe(ask_and_stop)
        for future in futures[1:]:
            with pytest.raises(TryAgain, match="stopping"):
                future.get(20)


def test_a_node_starts_from_its_snapshot_and_the_log_behind_it(tmp_path: Path) -> None:
    log = FakeLog()
    with running(tmp_path, log) as node, node.client() as client:
        client.ask("SET k v", "INCR n")
        log.snapshot_path = node.engine.requests.checkpoint().get(20)
        log.snapshot_index = node.engine.status.snapshot_index
        client.ask("INCR n")
    with running(tmp_path, log) as node, node.client() as client:
        assert client.ask("GET k", "GET n", "INCR n") == ["v", "2", 3]
        assert service(node).host.store.version == node.engine.status.applied_index


@pytest.mark.parametrize("slice_seconds", [60.0, 0.0])
def test_an_installed_snapshot_replaces_the_data(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, slice_seconds: float
) -> None:
    """The snapshot loads in one slice, or in many while the ring holds nothing after it."""
    monkeypatch.setattr(loader, "SLICE_SECONDS", slice_seconds)
    log = FakeLog()
    with running(tmp_path / "a", log) as node, node.client() as client:
        client.ask(*[f"SET key:{number} {number}" for number in range(3000)])
        path = node.engine.requests.checkpoint().get(20)
        index = node.engine.status.applied_index
    other = FakeLog()
    other.records = []
    other.starts = log.starts
    with running(tmp_path / "b", other) as node, node.client() as client:
        assert not node.data

        def install() -> None:
            other.records = list(log.records)
            node.consensus().name(path, index, 1)
            node.consensus().send_wakeup()

        node.in_loop(install)
        eventually(lambda: node.engine.status.applied_index == index)
        assert client.ask("GET key:2999", "SET more 1", "DBSIZE") == ["2999", "OK", 3001]
        assert service(node).host.store.version == node.engine.status.applied_index == index + 1


def test_keys_expire_through_the_log_on_an_idle_leader(tmp_path: Path) -> None:
    log = FakeLog()
    with running(tmp_path, log) as node, node.client() as client:
        client.ask("SET k v PX 1000", "SET other v")
        before = len(log.records)
        log.time_ms += 2000
        eventually(lambda: not dict.__contains__(node.data, "k"))
        assert len(log.records) == before + 1
        assert client.ask("GET other") == "v"


def test_reads_hide_expired_keys_before_the_log_removes_them(tmp_path: Path) -> None:
    log = FakeLog()
    log.role = RoleStatus("follower", 1, "2", "127.0.0.1:2", True)
    with running(tmp_path, log) as node, node.client() as client:
        assert client.ask("SET k v PX 1000", "GET k") == ["OK", "v"]
        log.time_ms += 2000
        assert client.ask("GET k", "EXISTS k") == [None, 0]
        assert dict.__contains__(node.data, "k")


def test_stopping_answers_everybody(tmp_path: Path) -> None:
    log = FakeLog()
    log.commit = False
    with running(tmp_path, log) as node, node.client() as client:
        client.send("SET k 1", "GET k")
        eventually(lambda: log.kept)
        future = node.engine.calls.submit(["SET", "k", "2"])
        eventually(lambda: len(log.kept) == 2)
        node.engine.stop()
        assert client.reply().startswith("-UNCERTAIN")
        assert client.reply().startswith("-LOADING")
        assert client.ended()
        assert isinstance(future.value, Exception)


def test_random_numbers_depend_on_the_place_in_the_log_alone(tmp_path: Path) -> None:
    drawn: list[float] = []

    def roll(host: Any, words: Any) -> bool:
        drawn.append(host.random.random())
        drawn.append(host.random.random())
        return True

    first = FakeNode(tmp_path / "a")
    first.worker.handler["roll"] = [roll, "we", 0, 0]
    first.engine.start()
    with first.client() as client:
        client.ask("ROLL", "ROLL", "RANDOMKEY", "SRANDMEMBER s", "ROLL")
        client.ask("ROLL")
    first.engine.stop()

    second = FakeNode(tmp_path / "b", first.log)  # it replays the writes, without the reads
    second.worker.handler["roll"] = [roll, "we", 0, 0]
    second.engine.start()
    eventually(lambda: len(drawn) == 16)
    second.engine.stop()
    assert drawn[:8] == drawn[8:]
    assert len(set(drawn)) == 8


def test_in_process_commands_leave_clients_their_turn(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(engine_calls, "CALLS_PER_TURN", 2)
    seen: list[str] = []
    with running(tmp_path) as node:
        node.worker.handler["note"] = [lambda node, words: seen.append(words[1]), "a", 1, 1]

        def crowd() -> None:
            for number in range(5):
                node.engine.calls.submit(["note", str(number)])
            asyncio.get_running_loop().call_soon(seen.append, "client")

        node.in_loop(crowd)
        eventually(lambda: len(seen) == 6)
    assert seen == ["0", "1", "client", "2", "3", "4"]
