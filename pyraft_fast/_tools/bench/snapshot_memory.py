"""Measures how much memory a snapshot adds at its peak, for each type of data."""

import time
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from typing import Final

from pyraft_fast._tools.bench import experiments, workloads
from pyraft_fast._tools.bench.generator import fill
from pyraft_fast._tools.bench.processes import memory_bytes
from pyraft_fast._tools.bench.protocols import NUMBER, Client
from pyraft_fast._tools.bench.servers import Server
from pyraft_fast._tools.bench.session import Session
from pyraft_fast._tools.bench.workloads import VALUE, Workload

SAMPLE_SECONDS: Final = 0.005
PIPELINE: Final = 16
WARM_UP_COMMANDS: Final = 20_000
TYPES: Final = {
    "strings": workloads.SET,
    "small hashes": workloads.NEW_HASH,
    "one hash": f"HSET hash {NUMBER} {VALUE}",
    "one list": f"RPUSH list {VALUE}",
    "one set": f"SADD set {VALUE}{NUMBER}",
    "one sorted set": f"ZADD zset {NUMBER} {VALUE}{NUMBER}",
    "one stream": f"XADD stream * field {VALUE}",
}
WRITES: Final = {"strings": "SET", "small hashes": "HSET"}  # which change keys at random


def suite(session: Session) -> None:
    """Fill a new node with each type, and let it write a snapshot."""
    if not session.has_memory_for(2 * session.options.many_keys):
        return
    for title in TYPES:
        session.each(["ours-1"], partial(_measure_type, title))
    session.each(["shop-1"], _measure_models)


def _measure_type(title: str, session: Session, server: Server) -> None:
    count = session.options.many_keys
    fill(server.port(), server.protocol, TYPES[title], count, experiments.VALUE_BYTES)
    before = _measure_at_rest(title, session, server)
    if title not in WRITES:
        return
    workload = Workload(WRITES[title], count, depth=PIPELINE)
    load = partial(server.load, workload, experiments.PAUSE_SECONDS_MAX)
    with Client(server.port()) as client:
        under_way = _commands(client) + WARM_UP_COMMANDS
        with experiments.in_background(load):
            server.wait_until(lambda: _commands(client) > under_way)
            added = max(0, _peak_bytes(server) - before)
    session.record(f"added by a snapshot of {title}, under writes", server, " MB", added / 1e6)


def _measure_models(session: Session, server: Server) -> None:
    experiments.fill_shop(server, session.options.many_keys)
    _measure_at_rest("a machine's models", session, server)


def _measure_at_rest(title: str, session: Session, server: Server) -> int:
    """Record the memory before a snapshot and what it adds. Returns the former."""
    time.sleep(min(experiments.SETTLE_SECONDS, experiments.LONG_RUN * session.options.seconds))
    with Client(server.port()) as client:
        server.wait_until(lambda: not _is_saving(client))
    before = memory_bytes(server.pids())
    added = max(0, _peak_bytes(server) - before)
    session.record(f"memory with {title}", server, " MB", before / 1e6)
    session.record(f"added by a snapshot of {title}", server, " MB", added / 1e6)
    return before


def _peak_bytes(server: Server) -> int:
    """Have a snapshot written, and return the most memory that the node has meanwhile."""
    peak = 0
    with Client(server.port()) as client, ThreadPoolExecutor(1) as pool:
        saving = pool.submit(client.ask, "SAVE")
        while not saving.done():
            peak = max(peak, memory_bytes(server.pids()))
            time.sleep(SAMPLE_SECONDS)
        saving.result()
    return peak


def _commands(client: Client) -> int:
    return int(client.info()["total_commands_processed"])


def _is_saving(client: Client) -> bool:
    return client.info()["rdb_bgsave_in_progress"] == "1"
