"""Archives, `log`, and the choice of a moment, with files and a cluster that the tests make up."""

import errno
import json
import math
import os
import subprocess
import sys
import time
from pathlib import Path
from typing import Any

import pytest

from pyraft_fast._consensus.log.opening import open_wal
from pyraft_fast._consensus.snapshots.log_export import KEEP_SECONDS, LogExport
from pyraft_fast._native._entry import KIND_COMMANDS, KIND_CONFIG, Batch, packb, seal, unpackb
from pyraft_fast._native._wire import HardState, entry_of
from pyraft_fast._raft.log import EntryLog
from pyraft_fast._server.groups.state import ENTRY, STORE
from pyraft_fast._storage.disk import OsDisk
from pyraft_fast._storage.outcomes import OutcomeRecord, encode_outcomes
from pyraft_fast._storage.snapshot import Meta, write_snapshot
from pyraft_fast._store.agreement import AGREE, Agreement
from pyraft_fast._store.codes import DATABASE
from pyraft_fast._store.computed import PART, ResultHeader, system_command
from pyraft_fast._store.repairs import REPAIR
from pyraft_fast._store.targets import SYSTEM_TARGET
from pyraft_fast._store.words import text
from pyraft_fast._tools.data import archiver, inspector
from pyraft_fast._tools.data.archive import MERGED_SECONDS, Archive, backup_name, entries_name
from pyraft_fast._tools.data.inspector import Inspector
from pyraft_fast._tools.data.rewind import NEVER, find_moment, later_correction_ms
from pyraft_fast._tools.data.timeline import open_history, read_time, shown_time
from pyraft_fast.client._rules import ClusterState
from pyraft_fast.errors import ClusterDown, StorageError
from tests import ROOT
from tests.e2e.command_line import command

CLUSTER = f"{7:016x}"
EPOCH_MS = 1_700_000_000_000
DAY = 86_400


def entry(index: int, *commands: tuple[int, list[Any]], term: int = 1, batch: int = 0) -> bytes:
    """Entry N is logged in second N."""
    payload = Batch()
    for offset, words in commands or [(0, ["set", "k", str(index)])]:
        payload.add(words, offset)
    count, time_ms = payload.count, EPOCH_MS + 1000 * index
    return seal(KIND_COMMANDS, index, term, time_ms, bool(batch), 1, batch, count, payload.take())


def add_entries(folder: Path, first: int, last: int, *records: bytes) -> Path:
    path = folder / entries_name(CLUSTER, first, last)
    path.write_bytes(b"".join(records or map(entry, range(first, last + 1))))
    return path


def add_backup(folder: Path, index: int, seconds: float = 0, agreement: bytes = b"") -> Path:
    path = folder / backup_name(CLUSTER, index, seconds)
    meta = Meta(7, index, 1, EPOCH_MS + 1000 * index, b"", {}, 0, agreement=agreement)
    write_snapshot(str(path), meta, [])
    return path


def moment(folder: Path, before: int = NEVER, second: float | None = None) -> tuple[int, int]:
    until_ms = NEVER if second is None else EPOCH_MS + round(1000 * second)
    found = find_moment(open_history(str(folder), None), before, until_ms)
    return found.start.index, found.last


def cut_off(path: Path) -> None:
    path.write_bytes(path.read_bytes()[:-1])


def forking_command(*words: object) -> subprocess.CompletedProcess[str]:
    line = [sys.executable, "-m", "pyraft_fast", *map(str, words)]
    return subprocess.run(line, capture_output=True, text=True, cwd=ROOT, check=False)


def test_a_restore_begins_with_the_newest_snapshot_before_its_moment(tmp_path: Path) -> None:
    add_backup(tmp_path, 10)
    add_backup(tmp_path, 20)
    add_entries(tmp_path, 11, 15)
    add_entries(tmp_path, 11, 30)
    assert moment(tmp_path) == moment(tmp_path, 31) == (20, 30)
    assert moment(tmp_path, 21) == moment(tmp_path, second=20.001) == (20, 20)
    assert moment(tmp_path, 20) == moment(tmp_path, second=20) == (10, 19)
    with pytest.raises(
        StorageError, match=r"reaches back to entry 10 of 2023-11-14T22:13:30\.000Z"
    ):
        moment(tmp_path, 10)
    with pytest.raises(StorageError, match="log ends at entry 30"):
        moment(tmp_path, 32)


@pytest.mark.parametrize("snapshot", [20, 26])
def test_log_names_the_entries_between_a_gap_and_the_next_snapshot(tmp_path, snapshot) -> None:
    add_backup(tmp_path, 10)
    add_entries(tmp_path, 11, 15)
    add_entries(tmp_path, 21, 30)
    add_backup(tmp_path, snapshot)
    status, said = command("log", tmp_path)
    assert status == 1 and "entries 16 to 20 are missing" in said
    assert ("nor can entries 21 to 25 be restored" in said) == (snapshot == 26)


def test_a_time_that_the_clocks_showed_twice_is_not_guessed(tmp_path: Path) -> None:
    """Entry 20 sets the clocks back by 100 s, so entry 115 is in second 15 again."""
    slow = Agreement(5, {}, -100_000, 20).encode()
    add_backup(tmp_path, 10)
    add_backup(tmp_path, 20, agreement=slow)
    add_entries(tmp_path, 11, 19)
    add_entries(tmp_path, 20, 20, entry(20, (SYSTEM_TARGET, [AGREE, 0, slow])))
    add_entries(tmp_path, 21, 30)
    assert moment(tmp_path, second=15) == (10, 14)
    listed = command("log", tmp_path, "--since", shown_time(EPOCH_MS + 15_000), "--grep", "set k")
    assert listed[1].count("set k") == 5
    add_entries(tmp_path, 31, 130)
    with pytest.raises(StorageError, match="--before-index 15 or --before-index 115"):
        moment(tmp_path, second=15)
    assert moment(tmp_path, second=25) == (20, 124)


@pytest.mark.parametrize(
    ("step_ms", "now_ms", "found_ms"),
    [(100_000, 200_000, 100_000), (100_000, 50_000, 0), (-100_000, 200_000, 0), (300, 200_000, 0)],
)
def test_a_later_correction_of_slow_clocks_is_found(tmp_path, step_ms, now_ms, found_ms) -> None:
    add_backup(tmp_path, 10)
    add_entries(tmp_path, 11, 19)
    stepped = Agreement(5, {}, step_ms, 20).encode()
    add_entries(tmp_path, 20, 20, entry(20, (SYSTEM_TARGET, [AGREE, 0, stepped])))
    past = open_history(str(tmp_path), None)
    shift_ms = find_moment(past, 15, NEVER).shift_ms
    assert later_correction_ms(past, shift_ms, EPOCH_MS + now_ms) == found_ms
    assert len(past.warnings) == bool(found_ms)


@pytest.mark.parametrize("last", [10, 15])
def test_a_restore_is_refused_if_the_log_ends_before_its_time(tmp_path: Path, last: int) -> None:
    add_backup(tmp_path, 10)
    if last > 10:
        add_entries(tmp_path, 11, last)
        assert moment(tmp_path, NEVER, last) == (10, last - 1)
    with pytest.raises(StorageError, match=f"ends at {shown_time(EPOCH_MS + 1000 * last)}, so"):
        moment(tmp_path, NEVER, last + 1)
    assert moment(tmp_path) == (10, last)


@pytest.mark.parametrize("has_later_entries", [True, False])
def test_a_gap_is_named_with_the_moments_around_it(tmp_path: Path, has_later_entries: bool) -> None:
    add_backup(tmp_path, 10)
    add_entries(tmp_path, 11, 15)
    add_backup(tmp_path, 20)
    if has_later_entries:
        add_entries(tmp_path, 21, 30)
        status, output = command("log", tmp_path)
        assert status == 1 and "entries 16 to 20 are missing" in output
    for before, second in ((18, None), (NEVER, 18)):
        with pytest.raises(StorageError, match=r"16 to 20 are missing.*-index 16.*-index 21"):
            moment(tmp_path, before, second)
    assert (moment(tmp_path, 16), moment(tmp_path, 21)) == ((10, 15), (20, 20))


@pytest.mark.parametrize("harm", ["flip", "cut", "zeros"])
def test_a_damaged_file_is_named_unless_another_has_its_entries(tmp_path: Path, harm: str) -> None:
    add_backup(tmp_path, 10)
    path = add_entries(tmp_path, 11, 20)
    data, at = path.read_bytes(), 5 * len(entry(11))
    ends = {"flip": b"\xff" + data[at + 1 :], "cut": b"", "zeros": bytes(len(data) - at)}
    path.write_bytes(data[:at] + ends[harm])
    with pytest.raises(StorageError, match=f"{path.name} is damaged.*--before-index 16"):
        moment(tmp_path)
    add_entries(tmp_path, 14, 20)
    assert moment(tmp_path) == (10, 20)


def test_an_older_snapshot_stands_in_for_a_damaged_one(tmp_path: Path) -> None:
    add_backup(tmp_path, 10)
    path = add_backup(tmp_path, 20)
    path.write_bytes(path.read_bytes()[:-1])
    add_entries(tmp_path, 11, 30)
    assert moment(tmp_path) == (10, 30)


@pytest.mark.parametrize("harm", [cut_off, Path.unlink])
@pytest.mark.parametrize("lost", range(4))
def test_log_fails_for_any_file_that_a_restore_lacks(tmp_path: Path, lost: int, harm: Any) -> None:
    files = [add_backup(tmp_path, 10), add_entries(tmp_path, 11, 15), add_entries(tmp_path, 16, 20)]
    files.append(add_entries(tmp_path, 21, 25))
    if lost:
        add_backup(tmp_path, 25)
    assert command("log", tmp_path)[0] == 0
    harm(files[lost])
    assert command("log", tmp_path)[0] == 1
    with pytest.raises(StorageError):
        moment(tmp_path, second=24.5)


def test_log_fails_until_a_snapshot_follows_a_repair(tmp_path: Path) -> None:
    add_backup(tmp_path, 10)
    add_entries(tmp_path, 11, 11, entry(11, (SYSTEM_TARGET, [REPAIR])))
    assert command("log", tmp_path)[0] == 1
    add_backup(tmp_path, 11)
    assert command("log", tmp_path)[0] == 0


def test_only_the_latest_moment_has_the_entries_that_look_uncommitted(tmp_path: Path) -> None:
    wal, _ = open_wal(str(tmp_path), "1", cluster=7, incarnation=1, segment_bytes=65536)
    wal.append(HardState(1, "", 0), [entry(index) for index in range(1, 11)])
    wal.append(HardState(1, "", 8), [])
    wal.sync()
    wal.close()
    assert moment(tmp_path) == (0, 10)
    assert moment(tmp_path, 9) == (0, 8)
    for target in (10, None), (NEVER, DAY):
        with pytest.raises(StorageError, match=r"log ends at entry 8.*without --until.*-index 9$"):
            moment(tmp_path, *target)
    assert "set k 8\n" in command("log", tmp_path)[1]
    assert "set k 9  (not known to be committed)\n" in command("log", tmp_path)[1]


def test_times_follow_the_clusters_wall_clock(tmp_path: Path) -> None:
    def agree(index: int, shift_ms: int) -> bytes:
        return entry(index, (SYSTEM_TARGET, [AGREE, 0, Agreement(4, {}, shift_ms).encode()]))

    add_entries(tmp_path, 1, 4, entry(1), agree(2, 60_000), agree(3, 0), entry(4))
    assert f"4  {shown_time(EPOCH_MS + 64_000)}  set k 4" in command("log", tmp_path)[1]
    assert moment(tmp_path, second=64) == (0, 3)
    assert (
        read_time("2023-11-14 22:13:20 UTC") == read_time("2023-11-15T00:13:20+02:00") == EPOCH_MS
    )


def test_log_shows_commands_as_they_were_sent_and_once(tmp_path: Path) -> None:
    once = entry(1, (-3, ["RAFT.ONCE", "s", "1", "9", "FLUSHDB"]), batch=1)
    again = entry(2, (-3, ["RAFT.ONCE", "s", "1", "9", "FLUSHDB"]), batch=1)
    watched = entry(3, (SYSTEM_TARGET, ["exec", [1, 1, 1], [["del", "a"], [-2, "flushdb"]]]))
    add_entries(tmp_path, 1, 3, once, again, watched)
    lines = command("log", tmp_path, "--grep", "^flush", "--json")[1].splitlines()[:-1]
    assert [(one["index"], one["database"], one["command"]) for one in map(json.loads, lines)] == [
        (1, 3, ["FLUSHDB"]),
        (3, 2, ["flushdb"]),
    ]
    assert "FLUSHDB" not in command("log", tmp_path, "--since", shown_time(EPOCH_MS + 3000))[1]


def header_words(*fields: Any, **named: Any) -> list[Any]:
    return unpackb(ResultHeader(*fields, **named).encode())[1:]


def test_log_lists_a_batch_where_it_took_effect(tmp_path: Path) -> None:
    def computed(index: int, term: int, *commands: tuple[int, list[Any]]) -> bytes:
        header = SYSTEM_TARGET, header_words(b"%d" % index, term=term)
        return entry(index, header, *commands, term=2, batch=1)

    call = 0, ["orders.clear"]
    returned, of_old_leader = computed(1, 0), computed(2, 1, call)
    add_entries(tmp_path, 1, 3, returned, of_old_leader, computed(3, 2, call))
    (line,) = command("log", tmp_path)[1].splitlines()[:-1]
    assert line.startswith("3 ") and line.endswith("orders.clear")


@pytest.mark.parametrize(("batch", "until_ms"), [(2, 0), (1, EPOCH_MS)], ids=["early", "expired"])
def test_log_leaves_out_results_that_build_on_a_skipped_entry(
    tmp_path: Path, batch: int, until_ms: int
) -> None:
    def computed(index: int, batch: int, base: bytes, until_ms: int = 0) -> bytes:
        header = header_words(b"%d" % index, base, 1, until_ms=until_ms)
        return entry(index, (SYSTEM_TARGET, header), (0, ["orders.clear"]), batch=batch)

    skipped = computed(1, batch, b"", until_ms)
    add_entries(tmp_path, 1, 3, skipped, computed(2, 1, b"1"), computed(3, 1, b""))
    (line,) = command("log", tmp_path)[1].splitlines()[:-1]
    assert line.startswith("3 ")


@pytest.mark.parametrize("second", [1, 2], ids=["same batch", "next batch"])
def test_log_leaves_out_the_second_results_from_one_state(tmp_path: Path, second: int) -> None:
    def computed(index: int, batch: int, base: bytes) -> bytes:
        header = header_words(b"%d" % index, base, 1)
        return entry(index, (SYSTEM_TARGET, header), (0, ["orders.clear"]), batch=batch)

    twice = computed(1, 1, b""), computed(2, second, b"")
    add_entries(tmp_path, 1, 4, *twice, computed(3, 2, b"2"), computed(4, 2, b"1"))
    lines = command("log", tmp_path)[1].splitlines()[:-1]
    assert [line.split()[0] for line in lines] == ["1", "4"]


def test_log_lists_each_call_of_a_change_set_once(tmp_path: Path) -> None:
    def change_set(index: int, base: bytes, *batches: tuple[int, int]) -> bytes:
        places = [[incarnation, 1, number, 1] for incarnation, number in batches]
        header = header_words(b"%d" % index, base, 1, batches=places)
        calls = [(0, ["orders.add", f"{one}.{number}"]) for one, number in batches]
        return entry(index, (SYSTEM_TARGET, header), *calls)

    shared, half_new = change_set(1, b"", (7, 1), (8, 1)), change_set(2, b"1", (8, 2), (7, 1))
    add_entries(tmp_path, 1, 3, shared, half_new, change_set(3, b"1", (8, 2)))
    lines = [line.split() for line in command("log", tmp_path)[1].splitlines()[:-1]]
    assert [(line[0], line[-1]) for line in lines] == [("1", "7.1"), ("1", "8.1"), ("3", "8.2")]


def test_log_leaves_out_the_writes_of_a_removed_member(tmp_path: Path) -> None:
    removal = seal(KIND_CONFIG, 1, 1, EPOCH_MS, 0, 0, 0, 0, packb([7, [], [1], 0]))
    add_entries(tmp_path, 1, 2, removal, entry(2, batch=1))
    assert "set k" not in command("log", tmp_path)[1]


def test_a_restore_refuses_a_node_that_has_a_log_but_no_snapshot_yet(tmp_path: Path) -> None:
    backup, folder = add_backup(tmp_path, 10), tmp_path / "node"
    folder.mkdir()
    wal, _ = open_wal(str(folder), "1", cluster=7, incarnation=1, segment_bytes=65536)
    wal.append(HardState(1, "", 1), [entry(1)])
    wal.sync()
    wal.close()
    files = {path: path.read_bytes() for path in folder.iterdir()}

    status, said = command("restore", backup, "-i", "1", "--dir", folder)
    assert status == 1 and "holds data of node 1, so nothing was changed" in said
    assert {path: path.read_bytes() for path in files} == files
    assert not list(folder.glob("*.dat"))


def test_a_restore_runs_the_entries_that_a_leader_logs_without_a_session(tmp_path: Path) -> None:
    part = system_command([PART, b"id", 0, b"results"])
    add_backup(tmp_path, 10)
    own = [
        seal(KIND_COMMANDS, index, 1, EPOCH_MS + 1000 * index, 0, 0, 0, count, payload)
        for index, count, payload in ((11, 0, b""), (12, 1, part))
    ]
    add_entries(tmp_path, 11, 13, *own, entry(13))
    done = forking_command("restore", tmp_path, "--dir", tmp_path / "new")
    assert done.returncode == 0 and "as of entry 13" in done.stdout, done.stderr


@pytest.mark.parametrize("flags", [[], ["--json"]])
def test_log_hides_passwords_and_escapes_text(tmp_path: Path, flags: list[str]) -> None:
    digest = "bob:" + "c3cret" * 4 + "abc="
    commands = [
        (SYSTEM_TARGET, ["acl setuser", "bob", ["on", "#c3cret"]]),
        (SYSTEM_TARGET, ["groups", "share", b"c3cret"]),
        (0, ["zookeeper.open@1", 5, b"c3cret"]),
        (0, ["zookeeper.execute@1", 5, 1, [digest], b"\0/jobs\0" + digest.encode()]),
        (0, ["set", "\x1b[2J\u202e\udcff", "a\n9  flushall", {"\x9b": 1}]),
    ]
    add_entries(tmp_path, 1, 1, entry(1, *commands))
    status, output = command("log", tmp_path, *flags)
    assert status == 0 and "c3cret" not in output and "bob" in output and "/jobs" in output
    assert output.count("\n") == len(commands) + 1 and output.replace("\n", "").isprintable()
    assert command("log", tmp_path, "--grep", "c3cret")[1].count("\n") == 1


def test_retention_keeps_all_that_its_oldest_moment_needs(tmp_path: Path) -> None:
    now = time.time()
    old = [add_backup(tmp_path, 10, now - 9 * DAY), add_entries(tmp_path, 11, 15)]
    add_backup(tmp_path, 20, now - 8 * DAY)
    add_backup(tmp_path, 30, now - 6 * DAY)
    add_entries(tmp_path, 16, 30)
    small = add_entries(tmp_path, 16, 25)
    archive, damage = Archive(str(tmp_path)), Inspector(lambda: None).damage
    assert set(archive.obsolete(now, 7 * DAY, damage)) == set(map(str, old))
    later = archive.obsolete(now + MERGED_SECONDS + 60, 7 * DAY, damage)
    assert set(later) == set(map(str, [*old, small]))
    cut_off(Path(archive.backups[1].path))
    assert not list(archive.obsolete(now, 7 * DAY, damage))


class FakeCluster:
    """Answers an archiver from a real log, as a client would."""

    def __init__(self, folder: Path) -> None:
        self.now, self.is_down, self.path = 0.0, False, folder / "snapshot"
        self.log, self.clock_ms = EntryLog(self), EPOCH_MS + 30_000 * DAY
        self.export, self.unapplied = LogExport(self.log, lambda: self.now), 0
        self.items: list[Any] = []
        self.outcomes: list[OutcomeRecord] = []
        self._cluster = ClusterState("127.0.0.1:1,127.0.0.1:2")
        self.full_port = 0  # of a node that cannot write a snapshot

    def grow(self, count: int, term: int = 1) -> None:
        for _ in range(count):
            self.log.append(entry_of(entry(self.log.last + 1, term=term)))
        self.log.commit = self.log.stable = self.log.last

    def command(self, name: str, *words: Any) -> Any:
        if self.is_down:
            raise ClusterDown("no leader")
        if name == "RAFT.ENTRIES" and "OUTCOMES" in words:
            wanted = range(words[0], words[0] + words[2])
            return text(encode_outcomes(one for one in self.outcomes if one.index in wanted))
        if name == "RAFT.ENTRIES":
            *head, pieces = self.export.read(7, *words)
            return [*head, list(map(text, pieces))]
        if name == "RAFT.BACKUP" and self._cluster.current.port == self.full_port:
            raise StorageError("snapshot failed")
        if name == "RAFT.BACKUP" and words:
            return [os.path.getsize(self.path), text(self.path.read_bytes()[words[1] :])]
        if name == "RAFT.BACKUP":
            applied = self.log.commit - self.unapplied
            write_snapshot(str(self.path), Meta(7, applied, 1, 0, b"", {}, 0), self.items)
        return self.clock_ms if name == "RAFT.CLOCK" else ""


@pytest.fixture
def cluster(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Any:
    monkeypatch.setattr(archiver, "PAUSE_SECONDS", 0)
    monkeypatch.setattr(archiver, "MERGE_FILES", 3)
    made = FakeCluster(tmp_path)
    made.grow(10)
    return made


def spans(folder: Path) -> list[tuple[int, int]]:
    return [file[:2] for file in Archive(str(folder)).entries]


def test_outcomes_stay_with_their_entries_when_files_merge(cluster: Any, tmp_path: Path) -> None:
    cluster.outcomes = [OutcomeRecord(index - 1, index, 1, 0, index) for index in (11, 14, 15, 18)]
    follower = archiver.Archiver(cluster, str(tmp_path), DAY, print)
    for _ in range(5):
        follower.step()
        cluster.grow(2)
    assert spans(tmp_path)[:2] == [(11, 16), (11, 12)]
    assert list(open_history(str(tmp_path), None).outcomes(11, 18)) == cluster.outcomes[1:]


def test_an_archiver_outlasts_an_outage_a_restart_and_a_gap(cluster: Any, tmp_path: Path) -> None:
    said: list[str] = []
    follower = archiver.Archiver(cluster, str(tmp_path), DAY, said.append)
    for cluster.is_down in (False, False, True, True, False, False):
        follower.step()
        cluster.grow(2)
    assert spans(tmp_path) == [(11, 20), (11, 12), (13, 18), (19, 20)]
    assert sum("waiting for the cluster" in line for line in said) == 1
    follower = archiver.Archiver(cluster, str(tmp_path), DAY, said.append)
    follower.step()
    assert moment(tmp_path, 22) == (10, 21)
    cluster.grow(8)
    cluster.log.compact(25)
    follower.step()
    assert any("entries 23 to 30 are missing" in line for line in said)
    cluster.grow(2)
    follower.step()
    assert moment(tmp_path) == (30, 32)


def test_a_new_archive_does_not_begin_with_a_snapshot_from_before_its_log(cluster, tmp_path):
    follower = archiver.Archiver(cluster, str(tmp_path), DAY, print)
    for cluster.unapplied in (1, 0, 0):
        follower.step()
        cluster.grow(2)
    assert [backup.last for backup in Archive(str(tmp_path)).backups] == [12]
    assert moment(tmp_path) == (12, 14)


def test_an_archiver_is_not_current_while_the_log_is_shorter_than_its_own(
    cluster, tmp_path
) -> None:
    said: list[str] = []
    follower = archiver.Archiver(cluster, str(tmp_path), DAY, said.append)
    follower.step()
    follower._client, current_at = FakeCluster(tmp_path), follower.current_at
    follower._client.grow(5)
    follower.step()
    assert follower.current_at == current_at
    assert "its log ends at entry 5" in said[-1]


def test_a_lost_file_is_noticed_while_the_cluster_is_down(cluster: Any, tmp_path: Path) -> None:
    follower = archiver.Archiver(cluster, str(tmp_path), DAY, print)
    follower.step()
    cluster.is_down = True
    os.unlink(Archive(str(tmp_path)).backups[0].path)
    follower.step()
    assert follower.lost_at


def test_a_snapshot_that_was_lost_between_two_starts_is_noticed(cluster, tmp_path: Path) -> None:
    add_entries(tmp_path, 1, 5)
    said: list[str] = []
    assert archiver.Archiver(cluster, str(tmp_path), DAY, said.append).lost_at
    assert "has no snapshot" in said[0]


def test_an_archiver_leaves_a_node_that_cannot_write_a_snapshot(cluster, tmp_path: Path) -> None:
    cluster.full_port = cluster._cluster.current.port
    follower = archiver.Archiver(cluster, str(tmp_path), DAY, print)
    for count in (0, 1):
        follower.step()
        assert len(Archive(str(tmp_path)).backups) == count


def test_a_restart_does_not_reset_the_lag(cluster: Any, tmp_path: Path) -> None:
    os.utime(add_backup(tmp_path, 10), (0, time.time() - 500))
    follower = archiver.Archiver(cluster, str(tmp_path), DAY, print)
    assert 499 < time.monotonic() - follower.current_at < 600


def test_the_lag_counts_from_a_gap_after_a_restart(cluster: Any, tmp_path: Path) -> None:
    follower = archiver.Archiver(cluster, str(tmp_path), DAY, print)
    for _ in range(3):
        follower.step()
        cluster.grow(2)
    archive = Archive(str(tmp_path))
    os.utime(archive.backups[0].path, (0, time.time() - 500))
    os.unlink(archive.entries[0].path)
    follower = archiver.Archiver(cluster, str(tmp_path), DAY, print)
    follower._paused_until = math.inf  # as after a snapshot that did not fit
    follower.step()
    assert 499 < time.monotonic() - follower.current_at < 600


def test_an_archive_is_behind_while_its_cluster_has_groups(cluster: Any, tmp_path: Path) -> None:
    said: list[str] = []
    follower = archiver.Archiver(cluster, str(tmp_path), DAY, said.append)
    follower.step()
    current_at, cluster.items = follower.current_at, [(STORE, DATABASE, None, None)]
    cluster.log.append(entry_of(entry(11, (SYSTEM_TARGET, [ENTRY]))))
    cluster.grow(1)
    follower.step()
    assert "now has groups" in said[-1] and follower.current_at == current_at
    cluster.items = []  # as after CLUSTER UNGROUP
    follower.step()
    follower.step()
    assert follower.current_at > current_at


def test_an_archiver_takes_a_snapshot_after_a_repair(cluster: Any, tmp_path: Path) -> None:
    follower = archiver.Archiver(cluster, str(tmp_path), DAY, print)
    for command_ in ((0, ["set", "k", "v"]), (0, ["set", REPAIR, "v"]), (SYSTEM_TARGET, [REPAIR])):
        cluster.log.append(entry_of(entry(cluster.log.last + 1, command_)))
        cluster.grow(0)
        follower.step()
    assert [backup.last for backup in Archive(str(tmp_path)).backups] == [11, 13]


@pytest.mark.parametrize("harm", [cut_off, Path.unlink])
@pytest.mark.parametrize("pattern", ["*.backup", "*11.entries", "*12.entries"])
def test_an_archiver_notices_a_lost_file_and_takes_a_snapshot(
    cluster: Any, tmp_path: Path, monkeypatch: pytest.MonkeyPatch, pattern: str, harm: Any
) -> None:
    monkeypatch.setattr(archiver, "TIDY_SECONDS", 0)
    said: list[str] = []
    follower = archiver.Archiver(cluster, str(tmp_path), DAY, said.append)
    for count in (0, 1, 1):
        cluster.grow(count)
        follower.step()
    harm(*tmp_path.glob(pattern))
    follower.step()
    follower.step()
    assert sum(line.startswith("warning") for line in said) == 1
    assert moment(tmp_path) == (12, 12)


def test_an_archive_is_current_only_while_it_can_be_restored(
    cluster: Any, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    def is_current() -> bool:
        follower.step()
        follower.current_at = 0.0
        follower.step()
        return follower.current_at > 0

    monkeypatch.setattr(archiver, "TIDY_SECONDS", 0)
    follower = archiver.Archiver(cluster, str(tmp_path), DAY, print)
    for cluster.is_down in (False, True, False):
        assert is_current() != cluster.is_down and not follower.lost_at
    Path.unlink(*tmp_path.glob("*.backup"))
    limit_disk(monkeypatch, tmp_path, 0)
    assert not is_current() and follower.lost_at


def test_damage_that_leaves_no_trace_is_found_later(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(inspector, "TRUSTED_SECONDS", 0)
    path, looker = add_backup(tmp_path, 10), Inspector(lambda: None)
    assert not looker.problem(Archive(str(tmp_path)), 10)
    before = path.stat()
    path.write_bytes(bytes(before.st_size))
    os.utime(path, ns=(before.st_atime_ns, before.st_mtime_ns))
    assert path.name in looker.problem(Archive(str(tmp_path)), 10)


def limit_disk(monkeypatch: pytest.MonkeyPatch, folder: Path, size_bytes: int) -> None:
    def pwrite(_: OsDisk, fd: int, data: bytes, offset: int) -> int:
        if sum(path.stat().st_size for path in folder.glob(f"{CLUSTER}*")) + len(data) > size_bytes:
            raise OSError(errno.ENOSPC, "No space left on device")
        return os.pwrite(fd, data, offset)

    monkeypatch.setattr(OsDisk, "pwrite", pwrite)


def test_an_archiver_on_a_full_disk_waits_and_a_shorter_period_frees_space(
    cluster: Any, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    old = [add_backup(tmp_path, 1, time.time() - 4 * DAY), add_entries(tmp_path, 2, 8)]
    newer = add_backup(tmp_path, 8, time.time() - 3 * DAY)
    limit_disk(monkeypatch, tmp_path, sum(path.stat().st_size for path in (*old, newer)))
    said: list[str] = []
    for keep, last in ((7 * DAY, 8), (DAY, 10)):
        follower = archiver.Archiver(cluster, str(tmp_path), keep, said.append)
        follower.step()
        follower.step()
        assert moment(tmp_path)[1] == last
    assert sum("waiting for disk space after entry 8" in line for line in said) == 2
    assert not any(path.exists() for path in old)


@pytest.mark.parametrize("days", [6, 8])
def test_an_archiver_whose_clock_is_ahead_keeps_what_the_cluster_finds_recent(
    cluster: Any, tmp_path: Path, days: int
) -> None:
    first, _ = (add_backup(tmp_path, index, time.time() - 30 * DAY) for index in (5, 10))
    add_entries(tmp_path, 6, 10)
    cluster.clock_ms = EPOCH_MS + 1000 * days * DAY
    archiver.Archiver(cluster, str(tmp_path), 7 * DAY, print).step()
    assert first.exists() == (days < 7)


def test_an_archiver_goes_on_without_room_to_merge_files(
    cluster: Any, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    follower = archiver.Archiver(cluster, str(tmp_path), DAY, print)
    follower.step()
    limit_disk(monkeypatch, tmp_path, cluster.path.stat().st_size + 4 * len(entry(11)))
    for _ in range(4):
        cluster.grow(1)
        follower.step()
    assert spans(tmp_path) == [(index, index) for index in range(11, 15)]


def test_an_archiver_refuses_a_log_that_was_rewritten(cluster: Any, tmp_path: Path) -> None:
    files = [add_backup(tmp_path, 9), add_backup(tmp_path, 10), add_entries(tmp_path, 11, 12)]
    cluster.grow(
        5, term=2
    )  # a power cut with --fsync everysec took the cluster's entries 11 and 12
    with pytest.raises(StorageError, match="does not continue"):
        archiver.Archiver(cluster, str(tmp_path), DAY, print).step()
    assert all(path.exists() for path in files)


def test_an_archiver_refuses_other_entries_of_the_same_term(cluster: Any, tmp_path: Path) -> None:
    add_backup(tmp_path, 10)
    add_entries(tmp_path, 11, 11, seal(KIND_COMMANDS, 11, 1, EPOCH_MS, 0, 0, 0, 0, b""))
    follower = archiver.Archiver(cluster, str(tmp_path), DAY, print)
    follower.step()  # all nodes were put back from copies, so their log is shorter at first
    cluster.grow(5)
    with pytest.raises(StorageError, match="does not continue"):
        follower.step()


def test_a_node_exports_committed_entries_and_keeps_them_for_a_while(cluster: Any) -> None:
    cluster.log.commit = 6
    assert cluster.export.read(7, 7) == [CLUSTER, 6, 1, []]
    assert cluster.export.read(7, 5) == [CLUSTER, 6, 1, [entry(5) + entry(6)]]
    assert cluster.export.keep_from(9) == 5
    cluster.now += KEEP_SECONDS
    assert cluster.export.keep_from(9) == 9


def test_clocks_that_were_set_back_after_the_newest_snapshot_are_noticed(tmp_path: Path) -> None:
    slow = Agreement(5, {}, -100_000, 20).encode()
    add_backup(tmp_path, 10)
    add_entries(tmp_path, 11, 19)
    add_entries(tmp_path, 20, 20, entry(20, (SYSTEM_TARGET, [AGREE, 0, slow])))
    assert moment(tmp_path, second=15) == (10, 14)
    add_entries(tmp_path, 21, 130)
    with pytest.raises(StorageError, match="--before-index 15 or --before-index 115"):
        moment(tmp_path, second=15)
    assert moment(tmp_path, second=25) == (10, 124)
