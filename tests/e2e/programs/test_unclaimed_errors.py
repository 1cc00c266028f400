"""An exception without a caller is logged as an error, with its traceback and its command."""

import logging
import traceback

import pytest

from pyraft_fast import Machine, Node, Timers, converts, raft, write
from pyraft_fast.errors import CommandError
from pyraft_fast.machines._versions.migrating import migration
from pyraft_fast.worker.idle import idle
from tests.e2e.cluster import connect, eventually, free_port


class Taken(Exception):
    pass


class Seats(Machine):
    holders: dict[str, str]
    timers: Timers

    @write
    def plan(self, command: str) -> None:
        self.holders["a1"] = "ann"
        getattr(self.timers.after(0), command)()

    @write
    def release(self) -> None:
        del self.holders["b2"]

    @write
    def take(self) -> None:
        raise Taken

    @write
    def refuse(self) -> None:
        raise CommandError("no")

    @write
    def rest(self) -> None:
        pass


class Converting(Seats, name="seats", version=2, earlier=[Seats]):
    @converts("holders")
    @staticmethod
    def shorten(old: str) -> str:
        return old[99]


class Migrating(Seats, name="seats", version=2, earlier=[Seats]):
    def migrate(self, version: int) -> None:
        self.holders["a1"] = self.holders["a1"][99]


RAISED = {"release": KeyError, "take": Taken, "refuse": CommandError}


def make(folder, **options):
    return Node("1", f"127.0.0.1:{free_port()}", folder=folder, **options)


def errors(caplog):
    return [record for record in caplog.records if record.levelno == logging.ERROR]


def check_one_error_for_each_write(caplog):
    eventually(lambda: len(errors(caplog)) >= len(RAISED))
    for record, (name, kind) in zip(errors(caplog), RAISED.items(), strict=True):
        assert record.getMessage().startswith(f"seats.{name} failed")
        assert isinstance(record.exc_info[1], kind)
        assert name in [frame.name for frame in traceback.extract_tb(record.exc_info[2])]


def test_each_write_that_fails_in_a_timer_is_logged_once(tmp_path, caplog):
    with make(tmp_path, machines=[Seats]) as node:
        for name in "release", *RAISED:
            node.sync[Seats].plan(name)
        check_one_error_for_each_write(caplog)
    assert "handler 'seats.timers'" not in caplog.text


def test_a_call_that_nobody_awaits_is_logged(tmp_path, caplog):
    with make(tmp_path, machines=[Seats]) as node:
        for name in RAISED:
            getattr(node[Seats], name)()
        check_one_error_for_each_write(caplog)


@pytest.mark.parametrize("is_large", [False, True])
@pytest.mark.parametrize("newer", [Converting, Migrating])
def test_a_failed_migration_shows_its_line(tmp_path, caplog, monkeypatch, newer, is_large):
    if is_large:  # a child process does the work
        monkeypatch.setattr(migration, "SMALL_BYTES_MAX", 0)
    with make(tmp_path, machines=[Seats]) as old:
        old.sync[Seats].plan("rest")
    with Node("1", old.addr, folder=tmp_path, machines=[newer]):
        assert "[99]" in eventually(lambda: errors(caplog))[0].getMessage()


def test_a_failed_check_of_a_handler_is_logged(tmp_path, caplog):
    @raft.read_handler
    def check(node):
        return 1 / 0

    @idle(check)
    @raft.write_handler
    def poll(node) -> None:
        pass

    with make(tmp_path, handlers=[poll]) as node, connect(node.port) as client:
        (record,) = eventually(lambda: client.execute_command("poll") or errors(caplog))
    assert "'poll'" in record.getMessage() and record.exc_info[0] is ZeroDivisionError
