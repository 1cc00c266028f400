"""SLOWLOG, LATENCY, MONITOR and the statistics in INFO are accurate and reveal no passwords."""

from pathlib import Path
from typing import Any

import pytest

from pyraft_fast._base.limits import MONITORS_MAX, SUBSCRIBER_BYTES_MAX
from pyraft_fast._server.clients.redaction import quoted, shortened, without_secrets
from pyraft_fast._server.dispatch import command_stats
from pyraft_fast._server.dispatch.command_stats import CommandStats, Stopwatch, Times
from pyraft_fast.errors import CommandError, Uncertain
from tests.unit.server.fake import FakeNode, eventually, running

MS = 1_000_000


def info(client: Any, section: str) -> dict[str, str]:
    lines = client.ask(f"INFO {section}").splitlines()
    return dict(line.split(":", 1) for line in lines if ":" in line)


def fields(line: str) -> dict[str, float]:
    pairs = (pair.split("=") for pair in line.split(","))
    return {name: float(value) for name, value in pairs}


# How commands are shown


@pytest.mark.parametrize(
    ("words", "shown"),
    [
        (["AUTH", "word"], ["AUTH", "(redacted)"]),
        (["auth", "user", "word"], ["auth", "(redacted)", "(redacted)"]),
        (["HELLO", "3", "AUTH", "u", "p"], ["HELLO", "3", *["(redacted)"] * 3]),
        (["config", "set", "timeout", "5"], ["config", "set", "timeout", "5"]),
        (["CONFIG", "SET", "timeout", "5", "RequirePass", "p"],
         ["CONFIG", "SET", "timeout", "5", "RequirePass", "(redacted)"]),
        (["config", "set", "masterauth", "p"], ["config", "set", "masterauth", "(redacted)"]),
        (["ACL", "SETUSER", "ann", "on", ">p"], ["ACL", "SETUSER", "ann", *["(redacted)"] * 2]),
        (["set", "auth", "value"], ["set", "auth", "value"]),
        (["incrby", "n", 5], ["incrby", "n", "5"]),
        ([], []),
    ],
)  # fmt: skip
def test_passwords_are_not_shown(words: list[Any], shown: list[str]) -> None:
    assert without_secrets(words) == shown


def test_long_commands_are_shortened_as_redis_does() -> None:
    assert shortened(["set", "k", "x" * 10], 3, 4) == ["set", "k", "xxxx... (6 more bytes)"]
    assert shortened([b"x" * 10], 3, 4) == ["b'xxxx'... (6 more bytes)"]
    assert shortened([[*range(50)]], 3, 4) == ["[0, ... (50 items)"]
    assert shortened(["a", "b", "c", "d"], 3, 9) == ["a", "b", "... (2 more arguments)"]
    assert shortened(["config", "set", "requirepass", "p", "x", "y"], 5, 20)[3] == "(redacted)"


def test_words_are_quoted_as_redis_does() -> None:
    assert quoted('a "b"\\\n\t\x01') == r'"a \"b\"\\\n\t\x01"'
    assert quoted("\udcff\u00e9") == r'"\xff\xc3\xa9"'


# Times


def test_times_fall_into_the_right_histogram_buckets() -> None:
    for took in (0, 4, 5, 7, 8, 100, 1023, 1024, 10**6, 10**9 + 1):
        times = Times()
        times.add(took, 3)
        ((end, total),) = times.ends()
        assert took < end <= max(took * 1.25 + 1, 5)
        assert total == times.count == 3


def test_percentiles_follow_the_recorded_times() -> None:
    times = Times()
    assert times.share_ns(0.5) == 0
    times.add(1 * MS, 98)
    times.add(50 * MS, 2)
    assert MS <= times.share_ns(0.5) <= 1.25 * MS
    assert 50 * MS <= times.share_ns(0.99) <= 63 * MS


def test_one_run_in_64_is_timed_after_the_first_64() -> None:
    stopwatch, stats = Stopwatch(), CommandStats()
    timed = 0
    for _ in range(64 + 640):
        stopwatch.start()
        began = stats.rest == 0
        timed += began
        stats.rest -= 1
        if began:
            stopwatch.end(stats, 1, 1, [], None)
    assert timed == 64 + 10
    assert stats.times.count == 64 + 640


@pytest.mark.from_source
def test_every_long_run_is_counted_at_once_and_only_once(monkeypatch: pytest.MonkeyPatch) -> None:
    stopwatch, stats = Stopwatch(), CommandStats()
    stopwatch.since = now = 1
    monkeypatch.setattr(command_stats, "monotonic_ns", lambda: now)
    for runs in range(1, 200):
        began = now if stats.rest == 0 else 0
        stats.rest -= 1
        now += 200 * MS
        stopwatch.end(stats, began, now, [], None)
        assert stats.times.sum_ns == runs * 200 * MS


def test_errors_are_counted_by_code_and_the_codes_are_bounded() -> None:
    stats = CommandStats()
    stats.fail(CommandError("x"))
    stats.fail(Uncertain("x"), 3)
    stats.refuse(CommandError("y"))
    assert (stats.failed, stats.refused) == (4, 1)
    assert stats.errors == {"ERR": 2, "UNCERTAIN": 3}
    for number in range(2 * command_stats.CODES_MAX):
        error = CommandError("x")
        error.code = f"E{number}"
        stats.fail(error)
    assert len(stats.errors) == command_stats.CODES_MAX


# On a node


def test_slow_commands_are_kept(tmp_path: Path) -> None:
    with running(tmp_path, slow_us=0, slow_log_max=3) as node, node.client() as client:
        client.ask("CLIENT SETNAME me", "SET k v", "GET k", "GET none")
        assert client.ask("SLOWLOG LEN") == 3
        newest, read, write = client.ask("SLOWLOG GET 5")
        assert newest[3] == ["GET", "none"] and read[3] == ["GET", "k"]
        assert write[3] == ["SET", "k", "v"]
        assert write[4].startswith("127.0.0.1:") and write[5] == "me"
        assert newest[0] == write[0] + 2 and newest[2] >= 0
        assert client.ask("CONFIG SET slowlog-log-slower-than 1000000") == "OK"
        assert client.ask("SLOWLOG RESET", "GET k", "SLOWLOG GET") == ["OK", "v", []]
        assert client.ask("SLOWLOG GET -2").startswith("-ERR count should")
        assert client.ask("SLOWLOG LEN 1") == (
            "-ERR wrong number of arguments for 'slowlog|len' command"
        )


def test_a_slow_handler_is_found_without_exact_times(tmp_path: Path) -> None:
    with running(tmp_path, latency_ms=20) as node, node.client() as client:
        client.ask(*["SET k 0"] * 100)  # after the first 64 calls, one in 64 is timed
        known = node.worker.get_handler("append")[0]

        def slow(host: Any, words: Any) -> Any:
            until = command_stats.monotonic_ns() + 50 * MS
            while command_stats.monotonic_ns() < until:
                pass
            return known(host, words)

        node.worker.handler["append"] = [slow, "we", 2, 2]
        for _ in range(70):
            client.ask("SETRANGE k 0 a")
        client.ask("APPEND k v", "SET k 1")
        (entry,) = [one for one in client.ask("SLOWLOG GET -1") if one[3][0] == "APPEND"]
        assert entry[2] >= 40_000
        ((event, _, newest, worst),) = client.ask("LATENCY LATEST")
        assert event == "command" and worst >= newest >= 40
        assert client.ask("LATENCY HISTORY command")[-1][1] == newest
        assert "Commands took up to" in client.ask("LATENCY DOCTOR")
        assert client.ask("LATENCY RESET", "LATENCY LATEST") == [1, []]


def test_info_reports_statistics_per_command(tmp_path: Path) -> None:
    with running(tmp_path) as node, node.client() as client:
        client.ask(
            "SET k v", "GET k", "GET none", "LPUSH k x", "GET", "NOSUCH", "SELECT 1", "GET k"
        )
        stats = info(client, "commandstats")
        get = fields(stats["cmdstat_get"])
        assert (get["calls"], get["rejected_calls"], get["failed_calls"]) == (3, 1, 0)
        assert get["usec_per_call"] > 0
        assert fields(stats["cmdstat_lpush"])["failed_calls"] == 1
        assert info(client, "errorstats") == {
            "errorstat_ERR": "count=2",
            "errorstat_WRONGTYPE": "count=1",
        }
        shares = fields(info(client, "latencystats")["latency_percentiles_usec_get"])
        assert 0 < shares["p50"] <= shares["p99"] <= shares["p99.9"]
        stats = info(client, "stats")
        assert (stats["keyspace_hits"], stats["keyspace_misses"]) == ("1", "2")
        assert stats["total_error_replies"] == "3"
        names = client.ask("LATENCY HISTOGRAM get")
        assert names[0] == "get" and names[1][:2] == ["calls", 3]
        assert client.ask("CONFIG RESETSTAT") == "OK"
        assert "cmdstat_get" not in info(client, "commandstats")
        assert "cmdstat_info" not in client.ask("INFO")


def test_monitors_see_what_others_send(tmp_path: Path) -> None:
    with running(tmp_path, password="word") as node, node.client() as client:
        client.ask("SET unseen 1")  # it is refused, and may be a password
        client.ask("AUTH word")
        with node.client() as other:
            other.ask("AUTH word")
            assert other.ask("MONITOR") == "OK"
            client.ask("AUTH word", 'SET key "a value"')
            seen = [other.reply() for _ in range(2)]
        assert seen[0].endswith('] "AUTH" "(redacted)"')
        assert seen[1].endswith('] "SET" "key" "a value"')
        assert " [0 127.0.0.1:" in seen[1]
        eventually(lambda: not monitors(node))
        assert client.ask("GET key") == "a value"


def monitors(node: FakeNode) -> dict[Any, None]:
    service: Any = node.engine.thread.service
    found: dict[Any, None] = service.front.monitors
    return found


def test_a_monitor_that_does_not_read_is_cut_off(tmp_path: Path) -> None:
    with running(tmp_path) as node, node.client() as client, node.client() as lazy:
        assert lazy.ask("MONITOR") == "OK"
        word = "x" * 1000
        sent = 0
        while monitors(node):
            client.ask(*[f"ECHO {word}"] * 500)
            sent += 500 * len(word)
            assert sent < 4 * SUBSCRIBER_BYTES_MAX
        assert client.ask("PING") == "PONG"


def test_monitors_are_bounded_and_reset_ends_one(tmp_path: Path) -> None:
    with running(tmp_path) as node:
        clients = [node.client() for _ in range(MONITORS_MAX + 1)]
        try:
            for client in clients[:-1]:
                client.send("MONITOR")
            eventually(lambda: len(monitors(node)) == MONITORS_MAX)
            assert clients[-1].ask("MONITOR").startswith("-ERR there are 16 monitors")
            clients[0].send("RESET")
            eventually(lambda: len(monitors(node)) == MONITORS_MAX - 1)
        finally:
            for client in clients:
                client.close()


def test_a_program_keeps_its_own_command_of_that_name(tmp_path: Path) -> None:
    with running(tmp_path) as node, node.client() as client:
        node.worker.handler["monitor"] = [lambda host, words: "mine", "r", 0, 0]
        assert client.ask("MONITOR") == "mine"
        assert client.ask("SLOWLOG LEN") == 0
