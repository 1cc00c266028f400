"""Large reads in a pipeline with writes cost the client neither its connection nor its answers."""

from pathlib import Path

import pytest

from pyraft_fast._server.bounds import bounds
from tests.unit.server.fake import running

VALUE = "x" * 50_000
COUNT = 60


@pytest.fixture(autouse=True)
def low_limits(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(bounds, "output_bytes_max", 20 * len(VALUE))
    monkeypatch.setattr(bounds, "due_bytes_max", 4 * len(VALUE))
    monkeypatch.setattr(bounds, "output_bytes_pause", len(VALUE))


@pytest.mark.parametrize(
    "write, read",
    [
        ("SET k", "GET k"),
        ("SET k", "MGET missing k"),
        ("HSET k f", "HGET k f"),
        ("HSET k f", "HGETALL k"),
        ("SADD k", "SMEMBERS k"),
        ("RPUSH k", "LRANGE k 0 -1"),
        ("ZADD k 1", "ZRANGE k 0 -1"),
    ],
)
def test_large_reads_around_writes_are_all_answered(tmp_path: Path, write: str, read: str) -> None:
    with running(tmp_path) as node, node.client() as client:
        client.ask(f"{write} {VALUE}")
        answer = client.ask(read)
        assert client.ask("INCR n", *[read] * COUNT) == [1, *[answer] * COUNT]
        assert client.ask(*[read] * COUNT, "INCR n") == [*[answer] * COUNT, 2]
        assert client.ask(*["INCR n", read] * COUNT)[1::2] == [answer] * COUNT


def test_only_the_reads_are_refused_whose_size_was_unforeseen(tmp_path: Path) -> None:
    with running(tmp_path) as node, node.client() as client:
        read = f"EVAL_RO \"return string.rep('x', {len(VALUE)})\" 0"
        first, *answers, last = client.ask("INCR n", *[read] * COUNT, "INCR n")
        assert (first, answers[0], last) == (1, VALUE, 2)
        (error,) = set(answers) - {VALUE}
        assert "without writes" in error
        assert client.ask(*[read] * COUNT) == [VALUE] * COUNT
