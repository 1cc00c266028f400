"""A store of sessions: keys with deadlines that come and go, while their number stays the same."""

import time
from typing import Final

from pyraft_fast._tools.bench.experiments import SETTLE_SECONDS
from pyraft_fast._tools.bench.processes import cpu_seconds, memory_bytes
from pyraft_fast._tools.bench.protocols import NUMBER, Client, Resp, encode
from pyraft_fast._tools.bench.servers import Cluster, Server
from pyraft_fast._tools.bench.session import Session

BATCH_KEYS: Final = 1000
TURNOVERS: Final = 2  # how often each key is replaced
LOGIN: Final = ["SET", f"session:{NUMBER}", "x" * 64, "EX", "86400"]


def sessions(session: Session, server: Server) -> None:
    """Measure the memory of such a store, and the most CPU time that one batch of logins takes."""
    count = session.options.many_keys
    if not session.has_memory_for(count * server.nodes):
        return
    pids = server.pids()  # without the forks that will write snapshots
    serving_pid = server.processes[server.node()].pids()[0]

    def record(row: str, unit: str, value: float) -> None:
        session.record(f"{count:,} keys with deadlines: {row}", server, unit, value)

    with Client(server.port()) as client:
        first_term = int(client.info().get("raft_term", 0))
        _log_in(client, serving_pid, range(count), count)
        record("memory when filled", " MB", _settled_bytes(server, pids) / 1e6)
        pause_ms = _log_in(client, serving_pid, range(count, (1 + TURNOVERS) * count), count)
        record("memory after churn", " MB", _settled_bytes(server, pids) / 1e6)
        record("longest pause under churn, as CPU time", " ms", pause_ms)
        if isinstance(server, Cluster) and server.nodes > 1:
            record("elections", "", int(client.info()["raft_term"]) - first_term)


def _settled_bytes(server: Server, pids: list[int]) -> float:
    """The memory of each node, once no fork shares it."""
    time.sleep(SETTLE_SECONDS)
    server.wait_until(lambda: len(server.pids()) <= len(pids))
    return memory_bytes(pids) / server.nodes


def _log_in(client: Client, pid: int, numbers: range, kept_count: int) -> float:
    """Add keys, and delete all but the newest. Returns the CPU time of the slowest batch in ms."""
    longest_seconds, before = 0.0, cpu_seconds(pid)
    for start in range(0, len(numbers), BATCH_KEYS):
        batch = numbers[start : start + BATCH_KEYS]
        gone = encode("DEL", *(f"session:{number - kept_count:012d}" for number in batch))
        client.socket.sendall(b"".join([*Resp().requests([LOGIN], batch), gone]))
        for _ in range(len(batch) + 1):
            client.reply()
        after = cpu_seconds(pid)
        longest_seconds, before = max(longest_seconds, after - before), after
    return longest_seconds * 1e3
