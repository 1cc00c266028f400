"""An import replaces different values only if it is told to."""

from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from pyraft_fast._base.thresholds import thresholds
from pyraft_fast._native._resp import encode_command
from pyraft_fast._tools.data.rounds import Copier
from pyraft_fast._tools.data.source import ImportSource, read_url
from pyraft_fast.errors import CommandError
from tests.unit.rdb.local import LocalTarget

END_MS = 4 * 10**12
LIBRARY = "#!lua name=shop\nredis.register_function('f', function() return 1 end)"
WRITES = [
    ("set", "balance", 100), ("set", "session", "x" * 100, "pxat", END_MS), ("set", "gone", "x"),
    ("sadd", "set", 3, 1, 2), ("zadd", "zset", 2, "b", 1, "a"), ("hset", "hash", "b", 1, "a", 2),
    ("rpush", "list", "a", "b"), ("xadd", "stream", "1-1", "f", "v"),
    ("xgroup", "create", "stream", "g", 0), ("function", "load", "replace", LIBRARY),
]  # fmt: skip
CHANGES = [
    "incr balance", "persist session", "sadd set 4", "zincrby zset 1 a", "hset hash a 3",
    "rpush list a", "xadd stream 2-1 f v", "xreadgroup group g ann streams stream >",
]  # fmt: skip


@pytest.fixture
def source(redis_client: Any) -> Iterator[ImportSource]:
    redis_client.flushall()
    port = redis_client.connection_pool.connection_kwargs["port"]
    with ImportSource(read_url(f"redis://127.0.0.1:{port}")) as source:
        source.ask_all(WRITES)
        yield source
    redis_client.flushall()
    redis_client.function_flush()


def copier_of(source: ImportSource, target: LocalTarget) -> Copier:
    return Copier(source, target, lambda *_: None)


@pytest.fixture(params=["server", "aof"])
def run_import(request: pytest.FixtureRequest, tmp_path: Path) -> Any:
    def from_server(target: LocalTarget) -> None:
        copier = copier_of(request.getfixturevalue("source"), target)
        copier.check()
        copier.round()

    def from_file(target: LocalTarget) -> None:
        target.load(tmp_path / "appendonly.aof", b"".join(map(encode_command, WRITES)))

    return from_server if request.param == "server" else from_file


def test_an_interrupted_import_can_be_repeated(run_import: Any) -> None:
    run_import(target := LocalTarget())
    target.run("del", "gone")
    target.run("set", "own", "key")
    run_import(target)
    assert (target.refusals, target.run("mget", "gone", "own")) == ({}, ["x", "key"])


@pytest.mark.parametrize("change", CHANGES)
def test_a_second_import_changes_nothing_once_a_key_has_changed(run_import: Any, change) -> None:
    run_import(target := LocalTarget())
    target.run(*change.split())
    target.run("del", "gone")
    with pytest.raises(CommandError, match=r"nothing was imported.* for '\w+'\. .*--replace"):
        run_import(target)
    assert not target.run("exists", "gone")

    run_import(LocalTarget(target.node, replaces=True))
    run_import(target)
    assert (target.refusals, target.run("get", "balance")) == ({}, "100")


def test_a_newer_library_is_not_replaced(run_import: Any) -> None:
    target = LocalTarget()
    target.run("function", "load", LIBRARY.replace("1", "2"))
    with pytest.raises(CommandError, match="library shop"):
        run_import(target)
    assert target.run("fcall", "f", "0") == 2


@pytest.mark.parametrize("words_max", [1, 1000], ids=["in pieces", "whole"])
def test_a_key_that_appears_after_the_check_is_kept(
    words_max: int, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(thresholds, "imported_words_max", words_max)
    target = LocalTarget()
    target.run("rpush", "newer", "x")
    target.run("rpush", "same", "a", "b")
    for key in "newer", "same":
        target.put(0, key, 0, ("list", ["a", "b"]))
    target.flush()
    assert ([*target.refusals], target.taken) == ([(0, "newer")], 1)
    assert (target.run("lrange", "newer", "0", "-1"), target.run("dbsize")) == (["x"], 2)


def test_following_changes_only_the_keys_that_it_has_written(source: ImportSource) -> None:
    copier = copier_of(source, target := LocalTarget())
    copier.round()
    target.run("set", "own", "the cluster's")
    for words in ("set", "own", "first"), ("set", "own", "second"), ("del", "own"):
        source.ask_all([words, ("incr", "balance")])
        copier.round()
    assert target.run("mget", "own", "balance") == ["the cluster's", "103"]


def test_the_last_round_repairs_what_has_changed_in_the_cluster(source: ImportSource) -> None:
    copier = copier_of(source, target := LocalTarget())
    copier.round()
    target.run("del", "gone")
    target.run("sadd", "set", "4")
    assert copier.round(is_last=True).sent == 2
    assert (target.run("get", "gone"), target.run("scard", "set")) == ("x", 3)
