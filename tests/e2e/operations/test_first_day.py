"""What a new user or program may do to a node, and the messages that they get."""

import errno
import io
import os
import shutil
import signal
import socket
import subprocess
import sys
import threading
from collections.abc import Callable, Iterator
from pathlib import Path

import pytest

from pyraft_fast._server.process import serving_thread, startup
from pyraft_fast._tools.console import status
from pyraft_fast.errors import CommandError, ConfigError, StartError
from pyraft_fast.node import RaftNode
from tests.e2e.cluster import ROOT, Node, children_of, eventually, free_port

Maker = Callable[..., RaftNode]


@pytest.fixture
def make(tmp_path: Path) -> Iterator[Maker]:
    """A factory for nodes that are stopped when the test ends."""
    made: list[RaftNode] = []

    def new(kind: type[RaftNode] = RaftNode, nid: str = "1", **settings: object) -> RaftNode:
        settings.setdefault("folder", str(tmp_path / "data"))
        settings.setdefault("addr", f"127.0.0.1:{free_port()}")
        made.append(kind(nid, **settings))  # type: ignore[arg-type]
        return made[-1]

    yield new
    for node in made:
        node.shutdown()
        assert node.join(60)


def run(*words: str, cwd: Path) -> subprocess.CompletedProcess[str]:
    """Run the command to completion."""
    return subprocess.run(
        [sys.executable, "-m", "pyraft_fast", *words],
        cwd=cwd,
        env={**os.environ, "PYTHONPATH": str(ROOT)},
        capture_output=True,
        text=True,
        timeout=60,
    )


def test_a_program_may_change_its_folder_while_a_node_runs(
    make: Maker, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    (tmp_path / "elsewhere").mkdir()
    monkeypatch.chdir(tmp_path)
    node = make(folder="data")
    others = set(children_of(os.getpid()))
    node.start()
    assert node.request("set", "key", "value") is True
    monkeypatch.chdir("elsewhere")
    (child,) = set(children_of(os.getpid())) - others
    os.kill(child, signal.SIGKILL)
    eventually(lambda: node.request("set", "other", "value") is True)
    assert node.request("get", "key") == "value"
    assert Path(node.checkpoint()).parent == tmp_path / "data"
    assert node.config_get()["dir"] == str(tmp_path / "data")
    assert os.listdir(tmp_path / "elsewhere") == []
    node.shutdown()
    assert node.join(60)
    node.start()
    assert node.request("get", "other", strict=True) == "value"


def test_join_returns_at_once_after_a_refused_start(make: Maker) -> None:
    node = make()
    with socket.create_server(("127.0.0.1", node.port)):
        with pytest.raises(StartError, match=str(node.port)):
            node.start()
        assert node.join(0)
    node.start()
    assert not node.join(0)


class Asked(RaftNode):
    """A node with a coroutine callback, which would never be awaited."""

    async def on_start(self) -> None:  # type: ignore[override]
        self.begun = True


def test_a_callback_that_is_a_coroutine_function_is_reported(
    make: Maker, caplog: pytest.LogCaptureFixture
) -> None:
    node = make(Asked)
    node.start()
    eventually(lambda: node.engine.status.fetch_info()["callbacks_failed"] == 1)
    assert "callback on_start failed" in caplog.text
    assert "it is a coroutine function, and nothing runs that here" in caplog.text
    assert not hasattr(node, "begun")


def test_a_member_list_with_only_the_node_itself_is_reported(
    make: Maker, caplog: pytest.LogCaptureFixture
) -> None:
    make(nid="2", ensemble={"2": "127.0.0.1:9"}).start()
    assert "the member list names node 2 itself and nobody else" in caplog.text


def test_a_listed_node_of_another_cluster_is_reported(
    make: Maker, tmp_path: Path, caplog: pytest.LogCaptureFixture
) -> None:
    """Two nodes that each started alone do not merge when one later lists the other."""
    one = make()
    two = make(nid="2", folder=str(tmp_path / "two"))
    one.start()
    two.start()
    eventually(lambda: one.state == two.state == "l")
    one.shutdown()
    assert one.join(60)
    assert "another cluster" not in caplog.text
    make(addr=one.addr, ensemble={"2": two.addr}).start()
    eventually(lambda: f"{two.addr} belongs to another cluster" in caplog.text)
    assert "start the other nodes with an empty --dir and with -e" in caplog.text


def test_the_client_address_is_logged(make: Maker, caplog: pytest.LogCaptureFixture) -> None:
    caplog.set_level("INFO", "pyraft_fast")
    port = free_port()
    make(addr=f"localhost:{port}").start()
    assert f"serves clients at 127.0.0.1:{port}" in caplog.text


def test_advertising_the_wildcard_address_causes_a_warning(
    make: Maker, caplog: pytest.LogCaptureFixture
) -> None:
    make(addr=f"0.0.0.0:{free_port()}").start()
    assert "--bind 0.0.0.0 to listen everywhere" in caplog.text


@pytest.mark.parametrize("words", ["get key", b"get key", None, 1])
def test_a_command_that_is_no_list_of_words_is_refused(make: Maker, words: object) -> None:
    with pytest.raises(CommandError, match="a command is a list of words, not"):
        make().propose(words)


def test_an_empty_password_or_folder_is_refused(tmp_path: Path) -> None:
    with pytest.raises(ConfigError, match="password is empty"):
        RaftNode("1", "127.0.0.1:5010", password="")
    with pytest.raises(ConfigError, match="folder is empty"):
        RaftNode("1", "127.0.0.1:5010", folder="")


def test_a_folder_relative_to_one_that_is_gone_is_refused(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    (tmp_path / "gone").mkdir()
    monkeypatch.chdir(tmp_path / "gone")
    (tmp_path / "gone").rmdir()
    with pytest.raises(ConfigError, match="working directory cannot be found"):
        RaftNode("1", "127.0.0.1:5010", folder="data")


@pytest.mark.parametrize(
    ("words", "said"),
    [
        (
            ["fly"],
            "'fly' is not a command; the commands are backup, bench, dev, dump, import, ",
        ),
        (["-a", "127.0.0.1:5010", "--log-max", "0"], "--log-max: '0' is not a whole number"),
        (["-a", "127.0.0.1:5010", "--requirepass", ""], "--requirepass: the password is empty"),
        (
            ["-a", "127.0.0.1:5010", "--heartbeat-ms", "5"],
            "--heartbeat-ms: '5' is not a whole number",
        ),
        (
            ["-a", "127.0.0.1:5010", "--heartbeat-ms", "x"],
            "'x' is not a whole number of milliseconds",
        ),
        (["-a", "127.0.0.1:5010", "--election-ms", "600000-700000"], "no more than 600000"),
        (
            ["-a", "127.0.0.1:5010", "-e", "2/there"],
            "argument -e: address 'there' is not HOST:PORT",
        ),
        (["bench", "--seconds", "x"], "argument --seconds: 'x' is not a number above 0"),
        (["bench", "--seconds", "nan"], "argument --seconds: 'nan' is not a number above 0"),
        (["-a", "127.0.0.1:5010", "--dir", ""], "folder is empty"),
    ],
)
def test_unusable_arguments_are_named(words: list[str], said: str, tmp_path: Path) -> None:
    done = run(*words, cwd=tmp_path)
    assert done.returncode == 2, done
    assert said in done.stderr.splitlines()[-1]


@pytest.mark.parametrize(
    ("words", "said"),
    [
        (["-l", "note"], "note is not a snapshot of this program or of pyraft"),
        (["-l", "none"], "cannot read none: No such file or directory"),
        (["--dir", "note"], "{}/note is a file, not a folder"),
        (["--dir", "note/n1"], "cannot make folder {}/note/n1: Not a directory"),
    ],
)
def test_a_file_of_another_kind_is_named(words: list[str], said: str, tmp_path: Path) -> None:
    (tmp_path / "note").write_text("Not what you think it is. " * 10)
    done = run("-a", "127.0.0.1:5010", "-i", "1", *words, cwd=tmp_path)
    assert done.returncode == 1, done
    assert done.stderr.splitlines() == ["pyraft-fast: " + said.format(tmp_path)]


def test_a_dump_that_cannot_be_written_ends_in_a_line(tmp_path: Path) -> None:
    snapshot = tmp_path / "old.dat"
    snapshot.write_text(repr({"_META_": {}, **{f"key {n}": "v" * 100 for n in range(10_000)}}))
    dump = f"{sys.executable} -m pyraft_fast dump {snapshot}"
    for end, said in (
        ("> /dev/full", "pyraft-fast: cannot write the dump: No space left on device\n"),
        (">&-", "pyraft-fast: cannot write the dump: standard output is closed\n"),
        ("| head -1", ""),
    ):
        done = subprocess.run(
            f"{dump} {end}",
            shell=True,
            capture_output=True,
            text=True,
            timeout=60,
            env={**os.environ, "PYTHONPATH": str(ROOT)},
        )
        assert done.stderr == said


def test_a_start_without_descriptors_is_refused_and_can_be_repeated(
    make: Maker, monkeypatch: pytest.MonkeyPatch
) -> None:
    def refuse() -> None:
        raise OSError(errno.EMFILE, "Too many open files")

    node = make()
    monkeypatch.setattr(serving_thread, "new_loop", refuse)
    with pytest.raises(StartError, match=r"node 1 cannot start: .* Too many open files"):
        node.start()
    assert node.join(0)
    monkeypatch.undo()
    node.start()
    assert node.request("set", "key", "value") is True


def test_a_start_that_finds_no_thread_can_be_repeated(
    make: Maker, monkeypatch: pytest.MonkeyPatch
) -> None:
    node = make()
    begin = threading.Thread.start
    refused = ["pyraft-serving-1", "pyraft-callbacks-1"]

    def refuse(thread: threading.Thread) -> None:
        if thread.name == refused[-1]:
            raise RuntimeError("can't start new thread")
        begin(thread)

    monkeypatch.setattr(threading.Thread, "start", refuse)
    while refused:
        with pytest.raises(StartError, match="node 1 cannot start: can't start new thread"):
            node.start()
        assert node.join(0)
        refused.pop()
    monkeypatch.undo()
    node.start()
    assert node.request("set", "key", "value") is True


def test_any_text_goes_into_a_log_file(node: Node, tmp_path: Path) -> None:
    node.program = [str(tmp_path / "odd.py")]
    (tmp_path / "odd.py").write_text(
        "from pyraft_fast import raft\n"
        "def do_odd(node, words):\n"
        "    raise ValueError(words[1] + 'é')\n"
        "node = raft.make_default_node()\n"
        "node.worker.handler['odd'] = [do_odd, 'we', 1, 1]\n"
        "node.run()\n"
    )
    node.start(
        "-logfile",
        str(tmp_path / "log"),
        env={"LC_ALL": "C", "PYTHONUTF8": "0", "PYTHONCOERCECLOCALE": "0"},
    )
    eventually(node.answers)
    with node.client() as client, pytest.raises(Exception, match="handler 'odd' failed"):
        client.execute_command("odd", b"\xff")
    assert "Logging error" not in node.text()
    assert "ValueError: \\xffé" in (tmp_path / "log").read_text("utf-8")


FORKS = """
import os, sys, time
from pyraft_fast import raft

node = raft.make_default_node()
node.start()
while node.request("get", "fork") != "now":
    time.sleep(0.01)
child = os.fork()
if child == 0:
    with open(sys.argv[sys.argv.index("-logfile") + 1] + ".child", "w") as file:
        file.write(f"{os.getpid()} {node.request('set', 'key', 'child')!r}\\n")
    time.sleep(60)
    os._exit(0)
node.join()
"""


def test_a_process_that_the_program_forked_holds_nothing_of_the_node(
    node: Node, tmp_path: Path
) -> None:
    (tmp_path / "forks.py").write_text(FORKS)
    node.program = ["-W", "ignore", str(tmp_path / "forks.py")]
    node.start("-logfile", str(tmp_path / "log"))
    eventually(node.answers)
    told = tmp_path / "log.child"
    with socket.create_connection(("127.0.0.1", node.port), timeout=10) as sock:
        sock.sendall(b"SET fork now\r\n")  # so that the child inherits this connection
        assert sock.recv(10) == b"+OK\r\n"
        eventually(lambda: told.exists() and told.read_text().endswith("\n"))
        pid, _, answer = told.read_text().partition(" ")
        try:
            assert "TryAgain('the node is not running" in answer and "client.Client" in answer
            sock.sendall(b"PING\r\n")
            assert sock.recv(10) == b"+PONG\r\n"
            node.kill()
            assert sock.recv(10) == b""
            node.program = ["-m", "pyraft_fast"]
            node.start()
            eventually(lambda: node.client().set("key", "value"), what=node.text)
        finally:
            os.kill(int(pid), signal.SIGKILL)


FORKS_IN_A_WRITE = """
import os, sys
from pyraft_fast import Machine, raft, write

class Jobs(Machine):
    count: int = 0

    @write
    def run(self) -> int:
        if not (child := os.fork()):
            sys.exit()
        os.waitpid(child, 0)
        self.count += 1
        return self.count

raft.make_default_node(machines=[Jobs]).run()
"""


def test_a_child_of_a_write_ends_with_that_write(node: Node, tmp_path: Path) -> None:
    (tmp_path / "forks.py").write_text(FORKS_IN_A_WRITE)
    node.program = ["-W", "ignore", str(tmp_path / "forks.py")]
    node.start()
    eventually(lambda: node.client().set("key", "value"), what=node.text)
    with node.client() as client:
        assert [client.execute_command("jobs.run") for _ in range(3)] == [1, 2, 3]


def test_a_node_that_is_stopped_as_soon_as_it_starts_is_stopped(
    make: Maker, monkeypatch: pytest.MonkeyPatch
) -> None:
    """A signal can do this before there is a thread to stop."""
    node = make()
    clean = startup.clean_folder

    def stop_and_clean(folder: str, nid: str) -> None:
        node.shutdown()
        assert node.join(20)
        clean(folder, nid)

    monkeypatch.setattr(startup, "clean_folder", stop_and_clean)
    node.start()
    assert not node.engine.thread.running
    monkeypatch.undo()
    node.start()
    assert node.request("ping") == "PONG"


def test_nodes_that_were_first_started_alone_all_say_so(nodes: Callable[..., Node]) -> None:
    first, *others = all_nodes = [nodes(nid).start() for nid in "123"]

    def status_of(node: Node) -> tuple[int, str]:
        out = io.StringIO()
        return status.run([node.addr], out), out.getvalue()

    for node in all_nodes:
        eventually(node.is_ready)
        node.stop()
    for node in others:
        eventually(node.start("-e", first.addr).is_ready)
    eventually(first.start().is_ready)  # last, and without a list of its own
    for node in all_nodes:
        eventually(lambda n=node: "separate clusters" in status_of(n)[1])
        assert status_of(node)[0] == 3
        assert "start the other nodes with an empty --dir and with -e" in node.text()
    for node in others:
        node.stop()
        shutil.rmtree(node.folder)
        node.start()
    eventually(lambda: first.info()["raft_voters"].count(",") == 2 and status_of(first)[0] == 0)


def test_a_repeated_member_list_adds_up(nodes: Callable[..., Node]) -> None:
    all_nodes = [nodes(nid) for nid in "123"]
    for node in all_nodes:
        node.start(*(word for other in all_nodes for word in ("-e", other.addr)))
    eventually(lambda: all_nodes[0].info()["raft_voters"].count(",") == 2)
    assert "for 3 nodes" in all_nodes[0].text()
