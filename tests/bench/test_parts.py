"""The benchmark's generator, arithmetic and flags. No node is started here."""

import contextlib
import io
import json
import os
import signal
import socket
import sys
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from xml.etree import ElementTree

import pytest

from pyraft_fast._tools.bench import generator, report
from pyraft_fast._tools.bench.processes import CpuMeter, uninterrupted
from pyraft_fast._tools.bench.protocols import Client, EtcdGateway, Resp, WaitAof, encode
from pyraft_fast._tools.bench.run import run
from pyraft_fast._tools.bench.servers import Server
from pyraft_fast._tools.bench.session import Figure, Options, Session
from pyraft_fast._tools.bench.workloads import REQUESTS, Workload, parse
from tests.bench import instructions

RESP = Resp()


@contextlib.contextmanager
def fake_server(answer: Callable[[int, bytes], bytes]) -> Iterator[int]:
    """Serve one client. `answer` gets the number of a command and its second word."""

    def serve() -> None:
        connection = listener.accept()[0]
        with connection, connection.makefile("rb") as stream, contextlib.suppress(ConnectionError):
            for number, head in enumerate(stream):
                lines = [stream.readline() for _ in range(2 * int(head[1:]))]
                connection.sendall(answer(number, lines[3].strip()))

    with socket.create_server(("127.0.0.1", 0)) as listener, ThreadPoolExecutor(1) as pool:
        listener.settimeout(60)
        served = pool.submit(serve)
        yield listener.getsockname()[1]
        served.result()


def test_generator_counts_every_request_and_visits_every_key_before_it_repeats_one() -> None:
    keys: list[bytes] = []

    def answer(_: object, key: bytes) -> bytes:
        keys.append(key)
        return b"*2\r\n$1\r\na\r\n:1\r\n"

    with fake_server(answer) as port:
        result = generator.generate(port, RESP, Workload("GET", 12, clients=1, depth=12), 0.01)
    assert result["requests"] == len(keys) - 1, "the first request only shows the reply's shape"
    assert keys[1:13] != sorted(keys[1:13]) == [b"key:%012d" % n for n in range(12)]


def test_generator_ends_each_pipeline_with_waitaof_and_counts_only_the_writes() -> None:
    replies = [b"+OK\r\n", b":1\r\n", b"*2\r\n:1\r\n:1\r\n"]
    kinds: list[int] = []  # of the commands, as indexes into `replies`

    def answer(_: int, word: bytes) -> bytes:
        kinds.append(0 if word.startswith(b"key:") else kinds[-1] + 1)
        return replies[kinds[-1]]

    with fake_server(answer) as port:
        result = generator.generate(port, WaitAof(), Workload("SET", 6, clients=1, depth=3), 0.01)
    assert kinds == [0, 1, 2] + [0, 0, 0, 1, 2] * int(result["requests"] // 3)


def test_generator_charges_a_pause_to_every_request_that_was_due_in_it() -> None:
    def answer(number: int, _: bytes) -> bytes:
        time.sleep(0.2 if number == 1 else 0)
        return b"+OK\r\n"

    with fake_server(answer) as port:
        result = generator.generate(port, RESP, Workload("SET", 10, clients=1), 0.1, rate=1000)
    assert result["p50_us"] >= 100_000, "a closed loop would have seen one slow request"


@pytest.mark.parametrize(
    ("reply", "message"), [(b"-OOM no room\r\n", "OOM no room"), (b"$1\r\na\r\n", "differ")]
)
def test_generator_gives_no_figure_after_an_unexpected_reply(reply: bytes, message: str) -> None:
    server = fake_server(lambda number, _: reply if number == 3 else b"+OK\r\n")
    with server as port, pytest.raises(RuntimeError, match=message):
        generator.generate(port, RESP, Workload("SET", 10, clients=1), 60)


@pytest.mark.parametrize("step", [1, 2, 7, 1000])
def test_connection_recognizes_replies_and_errors_however_they_arrive(step: int) -> None:
    reply = b"$3\r\n1-0\r\n"  # a stream id, whose dash is no error
    with socket.create_server(("127.0.0.1", 0)) as listener:
        client = Client(listener.getsockname()[1])
        with client, listener.accept()[0] as peer:
            connection = generator.Connection(client, RESP, reply * 2)
            connection.due.extend([0.0] * 4)

            def feed(data: bytes) -> int:
                parts = (data[at : at + step] for at in range(0, len(data), step))
                return sum(peer.sendall(part) or connection.receive() for part in parts)

            assert feed(reply * 7) == 3
            with pytest.raises(RuntimeError):
                feed(b"-ERR no\r\n")


def test_percentiles_are_nearest_ranks_and_rates_count_whole_pipelines() -> None:
    result = generator.summarize([n / 1e6 for n in range(100, 0, -1)], seconds=2, depth=16)
    expected = {"requests": 1600, "rate": 800, "p50_us": 50, "p99_us": 99, "p999_us": 100}
    assert result == pytest.approx(expected)


def test_protocols_fill_in_the_number_and_the_value() -> None:
    key = "key:000000000007"
    (request,) = RESP.requests(parse(REQUESTS["SET and GET"].text, 3), [7])
    assert request == encode("SET", key, "xxx") + b"*2\r\n$3\r\nGET\r\n$16\r\n%b\r\n" % key.encode()
    (request,) = EtcdGateway().requests(parse(REQUESTS["SET"].text, 3), [7])
    head, _, body = request.partition(b"\r\n\r\n")
    assert head.startswith(b"POST /v3/kv/put ") and head.endswith(b"Length: %d" % len(body))
    assert json.loads(body) == {"key": "a2V5OjAwMDAwMDAwMDAwNw==", "value": "eHh4"}


def test_cpu_meter_agrees_with_the_clock_of_the_process() -> None:
    began, meter = time.process_time(), CpuMeter([os.getpid()])
    sum(range(10_000))
    assert 0 < meter.seconds() <= time.process_time() - began


def session_in(folder: Path, **options: object) -> Session:
    return Session(Options(seconds=0.001, **options), folder, io.StringIO())


def test_servers_take_turns_and_one_that_fails_gets_a_note_and_no_figure(tmp_path: Path) -> None:
    session, order = session_in(tmp_path, rounds=3), []

    def measure(server: Server, _: float) -> dict[str, float]:
        order.append(server.title)
        if order.count("c") == 2 and server.title == "c":
            raise ConnectionError("refused")
        return {"rate": len(order)}

    session.compare("SET", [Server(title, 1) for title in "abc"], measure, "rate")
    assert "".join(order) == "cba" + "abc" + "ba" + "ab"
    rates = {one.server: [each["rate"] for each in one.runs] for one in session.figures}
    assert rates == {"a": [4, 8, 9], "b": [5, 7, 10]}, "the first round only warms up"
    assert session.notes == ["SET failed on c: refused"]


def test_session_keeps_our_servers_whatever_the_peers_and_pairs_them_with_another_build(
    tmp_path: Path,
) -> None:
    session = session_in(tmp_path, peers=["etcd"], before=tmp_path)
    servers = session.servers(["redis-always", "etcd", "ours-3"])
    assert [(server.title, server.env) for server in servers] == [
        ("etcd, 3 nodes", {}),
        ("3 nodes, before", {"PYTHONPATH": str(tmp_path)}),
        ("3 nodes", {}),
    ]


def test_session_notes_why_a_server_did_not_start(tmp_path: Path) -> None:
    class Broken(Server):
        def command_line(self, index: int) -> list[str]:
            return [sys.executable, "-S", "-c", "raise SystemExit('no such flag')"]

    session = session_in(tmp_path)
    with session.running([Broken("broken", 1)]) as started:
        assert not started
    assert session.notes == ["broken did not start: a node ended: no such flag"]
    assert not list(tmp_path.iterdir())


def figure(suite: str, row: str, server: str, *rates: float, nodes: int = 1) -> Figure:
    return Figure(suite, row, server, "/s", "rate", [{"rate": rate} for rate in rates], nodes)


def test_report_compares_a_cluster_with_a_primary_that_has_replicas(tmp_path: Path) -> None:
    session = session_in(tmp_path)
    session.figures += [
        figure("a", "SET", "Valkey 9", 100),
        figure("a", "SET", "1 node", 90),
        figure("a", "SET", "Valkey 9, 3 servers", 50, nodes=3),
        figure("a", "SET", "Valkey 9, 3 servers, WAITAOF", 20, nodes=3),
        figure("a", "SET", "3 nodes", 40, nodes=3),
    ]
    row = report.as_markdown(session, "bench").split("\n\n")[2].splitlines()[2]
    cells = [cell.strip() for cell in row.split("|")[2:-1]]
    assert cells == ["100/s", "90/s (0.90)", "50/s", "20/s (0.40)", "40/s (0.80)"]


def test_report_divides_the_figures_it_shows_and_joins_suites_with_the_same_servers(
    tmp_path: Path,
) -> None:
    session = session_in(tmp_path)
    session.figures += [
        figure("a", "SET", "Valkey 9", 1000, 2000, 4000),
        figure("a", "SET", "1 node", 500, 3012, 2000),
        figure("b", "<GET>", "1 node", 12_345),
        figure("c", "SET", "Valkey 9", 1),
        figure("c", "SET", "3 nodes, before", 100),
        figure("c", "SET", "3 nodes", 110),
    ]
    details, _, first, second, _ = report.as_markdown(session, "bench").split("\n\n")
    assert "0.50 to 1.51" in details
    assert first.splitlines() == [
        "|       | Valkey 9 | 1 node         |",
        "| ----- | -------- | -------------- |",
        "| SET   | 2,000/s  | 2,000/s (1.00) |",
        "| <GET> |          | 12,300/s       |",
    ]
    assert "110/s (1.10)" in second
    assert json.loads(report.as_json(session, "bench"))["figures"][1]["median"] == 2000
    page = ElementTree.fromstring(report.as_html(session, "a & b").partition("\n")[2])
    assert [bar.get("style") for bar in page.iter("div")][-2:] == ["width: 90.9%", "width: 100.0%"]


@pytest.mark.parametrize(
    ("flags", "message"),
    [
        ("--only nothing", "'nothing' is none of table,"),
        ("--peers memcached", "'memcached' is none of"),
        ("--rounds 0", "not a number above 0"),
        ("--quick --full", "not allowed with"),
        ("--json {}/no/such/x.json", "cannot be written"),
        ("--html {}", "cannot be written"),
        ("--dir {}/file/below", "cannot be made: Not a directory"),
        ("--before {}", "does not contain the package"),
    ],
)
def test_command_refuses_a_bad_flag_before_anything_runs(
    flags: str, message: str, tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    (tmp_path / "file").touch()
    with pytest.raises(SystemExit, match="2"):
        run([word.format(tmp_path) for word in flags.split()], io.StringIO(), io.StringIO())
    assert message in capsys.readouterr().err


def test_ctrl_c_waits_until_an_uninterrupted_block_ends() -> None:
    before, is_reached = signal.getsignal(signal.SIGINT), False
    with pytest.raises(KeyboardInterrupt), uninterrupted():
        signal.raise_signal(signal.SIGINT)
        is_reached = True
    assert is_reached and signal.getsignal(signal.SIGINT) is before


def test_a_comparison_of_instructions_names_the_rows_that_have_grown():
    steady, grown = instructions.Row("GET", 50, 16), instructions.Row("SET", 1, 1)
    with pytest.raises(SystemExit, match=r"^grown by over 3%: SET C=1 P=1$"):
        instructions.compare({steady: 1029, grown: 1031}, {steady: 1000, grown: 1000})
