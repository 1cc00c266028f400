"""Real nodes for black-box tests. Each is a `pyraft-fast` process on free loopback ports.

This module knows nothing of a node's internals: it starts programs, talks RESP to them and reads
INFO. When the test is over, it stops every process that it started, by pid.
"""

import contextlib
import fcntl
import os
import random
import re
import signal
import socket
import subprocess
import sys
import tempfile
import time
from collections import deque
from collections.abc import Callable, Iterator, Sequence
from pathlib import Path

import redis
from redis.backoff import NoBackoff
from redis.exceptions import ClusterDownError, TryAgainError
from redis.retry import Retry

from tests import ROOT

POLL_SECONDS = 0.02
MOMENT_SECONDS = 0.3
WAIT_SECONDS = 60.0  # generous, because the machine may be busy
LOOPBACK = "127.0.0.1"
# For tests that expect no election. With the default timeout, a brief stall could cause one.
PATIENT = ("--election-ms", "1000-2000")
GIVEN: set[int] = set()  # ports that this process has already handed out
# Test runs that share a machine lock byte P of this file to claim port P.
CLAIMS = os.open(
    Path(tempfile.gettempdir(), f"pyraft-fast-ports-{os.getuid()}"), os.O_RDWR | os.O_CREAT, 0o600
)
CLAIMED: deque[int] = deque()  # oldest first
CLAIMED_MAX = 100  # more than any test needs, and few enough to leave ports for other runs
PASSING_CODES = ("CLUSTERDOWN", "TRYAGAIN", "UNCERTAIN")
EXIT_DIVERGED = 4


def eventually[T](
    condition: Callable[[], T],
    seconds: float = WAIT_SECONDS,
    what: str | Callable[[], str] = "",
    poll_seconds: float = POLL_SECONDS,
    ignoring: tuple[type[Exception], ...] = (),
) -> T:
    """Poll until `condition` returns a true value, and return that value.

    A node that is not up, or has no leader yet, counts as false, and so do the errors in
    `ignoring`. Any other error fails the test at once. `what` describes the condition in the
    failure message. If it is a function, it is called when the wait times out.
    """
    deadline = time.monotonic() + seconds
    last: object = None
    while True:
        try:
            value = condition()
            if value:
                return value
            last = value
        except (redis.RedisError, OSError, EOFError) as error:
            if not (is_passing(error) or isinstance(error, ignoring)):
                raise
            last = error
        if time.monotonic() > deadline:
            said = what() if callable(what) else what
            raise AssertionError(f"not within {seconds} s: {said or condition} (last: {last!r})")
        time.sleep(poll_seconds)


def is_passing(error: Exception) -> bool:
    """Whether a healthy node may cause this error while it starts, stops or changes its leader."""
    if isinstance(error, redis.AuthenticationError):
        return False
    if isinstance(error, (TryAgainError, ClusterDownError)):  # redis-py drops their code words
        return True
    return not isinstance(error, redis.ResponseError) or str(error).startswith(PASSING_CODES)


def moment(rng: random.Random) -> None:
    """Wait a random time, so that the next step hits the nodes at an arbitrary point."""
    until = time.monotonic() + rng.uniform(0, MOMENT_SECONDS)
    eventually(lambda: time.monotonic() >= until, poll_seconds=0.0005)


def ports() -> range:
    """The range from which this process picks ports P and P + 1. Parallel test workers share none.

    It lies below the kernel's range of ephemeral ports.
    """
    workers = int(os.environ.get("PYTEST_XDIST_WORKER_COUNT", "1"))
    worker = int(os.environ.get("PYTEST_XDIST_WORKER", "gw0").removeprefix("gw")) % workers
    share = (32_000 - 10_000) // workers
    first = 10_000 + worker * share
    return range(first, first + share - 1)


def claim(port: int) -> None:
    """Keep other test runs off P and P + 1, which look free while their node starts or is down.

    Raises OSError if another run has claimed either.
    """
    fcntl.lockf(CLAIMS, fcntl.LOCK_EX | fcntl.LOCK_NB, 2, port)
    CLAIMED.append(port)
    if len(CLAIMED) > CLAIMED_MAX:
        fcntl.lockf(CLAIMS, fcntl.LOCK_UN, 2, CLAIMED.popleft())


def free_port() -> int:
    """Return a port P such that P and P + 1 are both free.

    A port is never handed out twice, because its first owner may be about to use it.
    """
    for _ in range(1000):
        port = random.choice(ports())
        if GIVEN.intersection((port, port + 1)):
            continue
        with contextlib.ExitStack() as held:
            try:
                for number in (port, port + 1):
                    probe = held.enter_context(socket.socket())
                    probe.bind(("127.0.0.1", number))
                claim(port)
            except OSError:
                continue
            GIVEN.update((port, port + 1))
            return port
    raise AssertionError("no two neighbouring free ports found")


def with_ports(text: str, real: dict[str, int]) -> str:
    """Replace the ports that a page names.

    This takes one pass, because a real port such as 15020 may contain another one to replace.
    """
    return re.sub("|".join(real), lambda found: str(real[found[0]]), text)


def children_of(pid: int) -> list[int]:
    """The pids of the direct children of a process (none when it is gone)."""
    found: list[int] = []
    with contextlib.suppress(OSError):
        for task in os.listdir(f"/proc/{pid}/task"):
            text = Path(f"/proc/{pid}/task/{task}/children").read_text()
            found.extend(int(word) for word in text.split())
    return found


def state_of(pid: int) -> str:
    """A process's state as `ps` shows it, or "" if it is gone."""
    try:
        return Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()[0]
    except OSError:
        return ""


def alive(pid: int) -> bool:
    """Whether a process is running. A zombie is not."""
    return state_of(pid) not in ("", "Z")


def connect(port: int, **options: object) -> redis.Redis:
    """A client that never retries. A node replies within 2.5 s unless it is starved of CPU."""
    given: dict[str, object] = {"host": LOOPBACK, "socket_timeout": 20, "protocol": 2}
    given.update({"decode_responses": True, **options})
    return redis.Redis(port=port, retry=Retry(NoBackoff(), 0), **given)


class Node:
    """One node, with its program, its folder and its output."""

    def __init__(
        self,
        nid: str,
        folder: Path,
        port: int | None = None,
        program: Sequence[str] = ("-m", "pyraft_fast"),
    ) -> None:
        self.nid = nid
        self.host = LOOPBACK  # the address that it advertises
        self.bind = LOOPBACK  # where it listens, for clients too
        self.launcher: list[str] = []  # a prefix for the command line
        self.python = sys.executable
        self.port = port or free_port()
        self.folder = folder
        self.program = list(program)
        self.process: subprocess.Popen[bytes] | None = None
        self.output = folder.with_name(folder.name + ".out")
        self.flags: list[str] = []
        self.env: dict[str, str] = {}  # extra environment variables for every start
        self.listens_first = False  # if new and alone, it takes the time to hear of a cluster
        folder.mkdir(parents=True, exist_ok=True)

    @property
    def addr(self) -> str:
        return f"{self.host}:{self.port}"

    @property
    def pid(self) -> int:
        assert self.process is not None, "the node was never started"
        return self.process.pid

    def start(self, *flags: str, env: dict[str, str] | None = None) -> Node:
        """Start the program; flags given here are kept for later restarts."""
        if flags:
            self.flags = list(flags)
        command = [*self.launcher, self.python, *self.program, "-i", self.nid, "-a", self.addr]
        command += [] if self.host == self.bind else ["--bind", self.bind]
        command += ["--dir", str(self.folder), *self.flags]
        given = {**self.env, **(env or {})}
        # A list may also be in a file or a variable, and another release may lack the flag.
        is_plain = not given and not any(word == "-e" or ".conf" in word for word in command)
        if is_plain and not self.listens_first:
            command += ["--expect", "1"]
        with self.output.open("ab") as out:
            self.process = subprocess.Popen(
                command,
                stdout=out,
                stderr=out,
                stdin=subprocess.DEVNULL,
                cwd=self.folder.parent,
                env={**os.environ, "PYTHONPATH": str(ROOT), "PYTHONUNBUFFERED": "1", **given},
            )
        return self

    def client(self, **options: object) -> redis.Redis:
        return connect(self.port, host=self.bind, **options)

    def info(self, section: str = "raft") -> dict[str, str]:
        with self.client() as client:
            client.set_response_callback("INFO", str)  # raw, or redis-py would guess types
            lines = client.execute_command("INFO", section).splitlines()
        return dict(line.split(":", 1) for line in lines if ":" in line)

    def role(self) -> str:
        return self.info()["raft_role"]

    def consensus_pid(self) -> int:
        """The pid of the consensus process."""
        for pid in children_of(self.pid):
            with contextlib.suppress(OSError):
                if b"pyraft_fast._consensus" in Path(f"/proc/{pid}/cmdline").read_bytes():
                    return pid
        return 0

    def answers(self) -> bool:
        with self.client() as client:
            return bool(client.ping())

    def is_ready(self) -> bool:
        """Whether it calls itself ready. It does not for an election timeout after a start."""
        return self.info()["raft_ready"] == "1"

    def send(self, number: int) -> None:
        os.kill(self.pid, number)

    def kill(self) -> None:
        """Send SIGKILL, and wait until the consensus process has exited too."""
        assert self.process is not None
        child = self.consensus_pid()
        self.process.kill()
        self.process.wait(WAIT_SECONDS)
        if child:
            eventually(lambda: not alive(child), what=f"consensus process {child} gone")

    def stop(self, number: int = signal.SIGTERM, seconds: float = WAIT_SECONDS) -> int:
        """Stop the node cleanly, and return its exit status."""
        assert self.process is not None
        if self.process.poll() is None:
            self.process.send_signal(number)
        return self.process.wait(seconds)

    def text(self) -> str:
        return self.output.read_text(errors="replace") if self.output.exists() else ""

    def cleanup(self) -> None:
        if self.process is None:
            return
        pids = [self.process.pid, *children_of(self.process.pid)]
        for pid in pids:
            with contextlib.suppress(ProcessLookupError):
                os.kill(pid, signal.SIGCONT)
                os.kill(pid, signal.SIGKILL)
        self.process.wait(WAIT_SECONDS)


class Cluster:
    """Nodes of one cluster, started together with their ids in `-e`."""

    def __init__(
        self, folder: Path, count: int, program: Sequence[str] = ("-m", "pyraft_fast")
    ) -> None:
        self.nodes = [Node(str(n), folder / f"n{n}", program=program) for n in range(1, count + 1)]

    def start(self, *flags: str, env: dict[str, str] | None = None) -> Cluster:
        for node in self.nodes:
            others = ",".join(f"{o.nid}/{o.addr}" for o in self.nodes if o is not node)
            given = ["-e", others] if others else []
            node.start(*given, *flags, env=env)
        self.wait_ready()
        return self

    def running(self) -> list[Node]:
        return [n for n in self.nodes if n.process is not None and n.process.poll() is None]

    def leader(self, seconds: float = WAIT_SECONDS) -> Node:
        """Wait until all running nodes agree on a leader, and return it."""

        def agreed() -> Node | None:
            views = {node.info()["raft_leader_id"] for node in self.running()}
            if len(views) != 1:
                return None
            (nid,) = views
            found = [n for n in self.running() if n.nid == nid and n.role() == "leader"]
            return found[0] if found else None

        return eventually(agreed, seconds, lambda: f"one leader\n{self.tails()}")

    def follower(self) -> Node:
        leader = self.leader()
        return next(node for node in self.running() if node is not leader)

    def wait_ready(self, seconds: float = WAIT_SECONDS) -> None:
        """Wait until every running node is a voter and serves linearizable reads."""
        count = str(len(self.nodes))

        def ready(node: Node) -> bool:
            info = node.info()
            with node.client() as client:
                client.get("ready?")
            return len(info["raft_voters"].split(",")) == int(count)

        for node in self.running():
            eventually(
                lambda n=node: ready(n),
                seconds,
                lambda n=node: f"node {n.nid} ready\n{self.tails()}",
            )

    def wait_listed(self) -> None:
        """Wait until a client that has the address of any one node can discover all the others.

        CLUSTER SLOTS leaves out members that are loading, and can be a second out of date.
        """

        def lists_all(node: Node) -> bool:
            with node.client() as client:
                _first_slot, _last_slot, *members = client.execute_command("CLUSTER", "SLOTS")[0]
            return len(members) == len(self.nodes)

        eventually(lambda: all(map(lists_all, self.nodes)), what=self.tails)

    def tails(self) -> str:
        """The last lines of every node's output, for failure messages."""
        parts = []
        for node in self.nodes:
            parts.append(f"--- node {node.nid}\n" + "\n".join(node.text().splitlines()[-15:]))
        return "\n".join(parts)

    def cleanup(self) -> None:
        for node in self.nodes:
            node.cleanup()


@contextlib.contextmanager
def cluster(
    folder: Path, count: int, *flags: str, program: Sequence[str] = ("-m", "pyraft_fast")
) -> Iterator[Cluster]:
    """Start a cluster, and clean it up when the block exits."""
    made = Cluster(folder, count, program)
    try:
        yield made.start(*flags)
    finally:
        made.cleanup()


def end_of(node: Node) -> str:
    """Wait for a node to exit, and return the line that says why."""
    assert node.process is not None
    assert node.process.wait(WAIT_SECONDS) == EXIT_DIVERGED, node.text()
    return next(line for line in node.text().splitlines() if "this node stops" in line)
