"""`import --follow` keeps deadlines exactly as they are at the source."""

from collections.abc import Iterator
from pathlib import Path
from random import Random
from types import SimpleNamespace
from typing import Any

import pytest

from pyraft_fast._tools.data.deadlines import Deadlines, check_clocks
from pyraft_fast._tools.data.rounds import Copier
from pyraft_fast._tools.data.source import ImportSource, read_url
from pyraft_fast.errors import CommandError
from tests.unit.rdb.local import LocalTarget
from tests.unit.server.fake import FakeLog, running


@pytest.fixture(params=["+pexpiretime", "-pexpiretime"], ids=["redis 7", "redis 6"])
def source(redis_client: Any, request: pytest.FixtureRequest) -> Iterator[ImportSource]:
    redis_client.flushall()
    rules = ["on", ">a,b", "~*", "+@all", "-function", request.param]
    redis_client.execute_command("acl", "setuser", "mover", *rules)
    port = redis_client.connection_pool.connection_kwargs["port"]
    with ImportSource(read_url(f"redis://mover:a,b@127.0.0.1:{port}")) as source:
        yield source
    redis_client.acl_deluser("mover")
    redis_client.flushall()


@pytest.mark.parametrize("size", [1, 10_000])
def test_every_change_of_a_deadline_arrives(source: ImportSource, size: int) -> None:
    target = LocalTarget()
    copier = Copier(source, target, lambda done, total: None)
    source.ask("set", "k", Random(1).randbytes(size), "ex", 1000)
    end_ms = (int(source.ask("time")[0]) + 1000) * 1000
    for step_ms in (0, 1, -2, 1000):
        end_ms += step_ms
        source.ask("pexpireat", "k", end_ms)
        assert (copier.round().sent, copier.round().sent) == (1, 0)
        assert target.run("pexpiretime", "k") == end_ms
    assert sum(words[0] == "RESTORE" for words in target.sent) == (4 if size == 1 else 1)
    target.node.clock_ms = end_ms  # the copy expires just before the next round
    source.ask("pexpireat", "k", end_ms + 5)
    copier.round()
    assert target.run("pttl", "k") == 5
    source.ask("persist", "k")
    copier.round()
    assert target.run("pttl", "k") == -1


def test_clocks_that_disagree_are_refused_if_keys_expire(source: ImportSource) -> None:
    ahead: Any = SimpleNamespace(command=lambda name: [int(source.ask(name)[0]) + 7200, 0])
    same: Any = SimpleNamespace(command=source.ask)
    source.ask("set", "k", "v")
    check_clocks(source, ahead)
    source.ask("expire", "k", 1000)
    check_clocks(source, same)
    with pytest.raises(CommandError, match="too early"):
        check_clocks(source, ahead)


def test_a_key_that_holds_none_is_listed(source: ImportSource, tmp_path: Path) -> None:
    def fill(node: Any, words: list[str]) -> bool:
        node.data.update(nothing=None, something="x")
        return True

    assert not source.is_pyraft_fast()
    with running(tmp_path, FakeLog()) as node, node.client() as client:
        node.worker.handler["fill"] = [fill, "we", 0, 0]
        assert client.ask("fill") == "OK"
        with ImportSource(read_url(f"redis://127.0.0.1:{node.engine.where.port}")) as ours:
            Copier(ours, target := LocalTarget(), lambda done, total: None).round()
    assert ([*target.refusals], target.taken) == ([(0, "nothing")], 1)


def test_functions_that_the_user_may_not_read_are_listed(
    source: ImportSource, redis_client: Any
) -> None:
    target = LocalTarget()
    copier = Copier(source, target, lambda done, total: None)
    redis_client.function_flush()
    copier.round()
    assert not target.refusals
    redis_client.function_load("#!lua name=a\nredis.register_function('f', function() end)")
    try:
        copier.round()
    finally:
        redis_client.function_flush()
    assert "NOPERM" in target.refusals[0, "(functions)"]


@pytest.mark.parametrize("is_deleted", [True, False])
def test_a_key_is_still_followed_after_its_dump_has_failed(
    source: ImportSource, redis_client: Any, is_deleted: bool
) -> None:
    target = LocalTarget()
    copier = Copier(source, target, lambda done, total: None)
    source.ask("set", "k", "v")
    copier.round()
    redis_client.execute_command("acl", "setuser", "mover", "-dump")
    assert copier.round().removed == 0
    assert (0, "k") in target.refusals

    redis_client.execute_command("acl", "setuser", "mover", "+dump")
    if is_deleted:
        source.ask("del", "k")
    copier.round()
    assert target.run("exists", "k") == (not is_deleted)
    assert not target.refusals


def test_reading_no_deadlines_does_not_turn_pexpiretime_off() -> None:
    replies = {"PEXPIRETIME": 5000, "PTTL": 1, "TIME": [1, 0]}
    source: Any = SimpleNamespace(ask_all=lambda commands: [replies[name] for name, *_ in commands])
    deadlines = Deadlines(source)
    assert deadlines.read([]) == []
    assert deadlines.read(["k"]) == [5000]
