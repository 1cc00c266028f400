"""The suites: their measurements, and the servers that they run on."""

import dataclasses
import importlib
from collections.abc import Callable, Sequence
from functools import partial
from typing import Final

from pyraft_fast._tools.bench import churn, experiments, snapshot_memory, sweep, workloads
from pyraft_fast._tools.bench.generator import Run, time_calls
from pyraft_fast._tools.bench.processes import CpuMeter
from pyraft_fast._tools.bench.protocols import LOOPBACK, NUMBER, TIMEOUT_SECONDS
from pyraft_fast._tools.bench.servers import Redis, Server
from pyraft_fast._tools.bench.session import Session
from pyraft_fast._tools.bench.workloads import Workload

REDIS: Final = ("redis-always", "redis")
REPLICATED: Final = ("redis-replicas", "redis-waitaof")
ONE_NODE: Final = (*REDIS, "ours-1")
USUAL: Final = (*ONE_NODE, "redis-replicas", "ours-3")
WITH_WAITAOF: Final = (*ONE_NODE, *REPLICATED, "ours-3")
WITH_QUOTAS: Final = (*REDIS, "quota_node-1", *REPLICATED, "quota_node-3")
PIPELINE: Final = 16
PEER_KEYS: Final = 1000  # few, since some peers take a minute for more
DATA_BYTES_MAX: Final = 64 << 20  # of all large values together
BINARY_BYTES: Final = 20_000
COMMANDS: Final = (
    "INCR", "MSET", "RPUSH and LPOP", "LRANGE", "SADD and SREM", "SISMEMBER", "ZINCRBY", "XADD",
    "PUBLISH",
)  # fmt: skip
VALUE_TYPES: Final = {
    "string of 64 bytes": workloads.SET,
    "hash of 5 fields": workloads.NEW_HASH,
    "set of 5 members": workloads.NEW_SET,
    "sorted set of 5 members": workloads.NEW_ZSET,
    "list of 5 elements": f"RPUSH list:{NUMBER} {' '.join(workloads.FIVE)}",
    "element of a long list": f"RPUSH list a:{NUMBER}",
}


def _rates(session: Session, names: Sequence[str], rows: dict[str, Workload]) -> None:
    with session.running(session.servers(names)) as servers:
        for row, workload in rows.items():
            able = [server for server in servers if server.supports(workload)]
            session.compare(row, able, partial(_load, workload), "rate")


def _load(workload: Workload, server: Server, seconds: float, rate: float = 0) -> Run:
    if isinstance(server, Redis) and workload.name in workloads.TWINS:
        workload = dataclasses.replace(workload, name=workloads.TWINS[workload.name])
    server.prepare(workload)
    meter = CpuMeter(server.pids())
    run = server.load(workload, seconds, rate)
    return {**run, "cpu_us": meter.seconds() / run["requests"] * 1e6}


def _rows(*loads: Workload) -> dict[str, Workload]:
    return {workload.describe(): workload for workload in loads}


def _both_depths(keys: int, *names: str) -> dict[str, Workload]:
    return _rows(*(Workload(name, keys, depth=depth) for name in names for depth in (1, PIPELINE)))


def _three_loads(keys: int, name: str) -> dict[str, Workload]:
    return _rows(Workload(name, keys, clients=1)) | _both_depths(keys, name)


def _binary_rows(keys: int) -> dict[str, Workload]:
    keys = min(keys, DATA_BYTES_MAX // BINARY_BYTES)
    load = partial(Workload, keys=keys, value_bytes=BINARY_BYTES)
    return {
        f"{name} of {BINARY_BYTES:,} random bytes": load(f"binary {name}")
        for name in ("GET", "SET")
    }


def _table(session: Session) -> None:
    keys = session.options.keys
    load = partial(Workload, keys=keys)
    rows = _rows(
        *(load(name, clients=1) for name in ("GET", "SET", "transaction")),
        *(load(name) for name in ("GET", "SET")),
        *(load(name, depth=PIPELINE) for name in ("GET", "SET", "transaction", "HGETALL", "HSET")),
    )
    _rates(session, WITH_WAITAOF, rows | _three_loads(keys, "Lua script") | _binary_rows(keys))
    _rates(session, WITH_QUOTAS, _three_loads(keys, "Python handler"))


def _limiter(session: Session) -> None:
    _rates(session, WITH_QUOTAS, _both_depths(session.options.keys, "limiter with node.call"))


def _program(session: Session) -> None:
    names = ["program-1", "program-3"]
    try:
        importlib.import_module("redis")
        names = [*REDIS, "program-1", "redis-replicas", "program-3"]
    except ImportError:
        session.note("install redis-py to compare a program's own calls with it")
    calls = (("read", False, None), ("read at lease", False, "lease"), ("write", True, None))
    with session.running(session.servers(names)) as servers:
        for title, is_write, level in calls:
            for is_follower in (False, True):
                row = f"a program's own {title}" + (", on a follower" if is_follower else "")
                able = [server for server in servers if server.nodes > 1 or not is_follower]
                measure = partial(_own_calls, is_write, level, is_follower)
                session.compare(row, able, measure, "p50_us")


def _own_calls(
    is_write: bool, level: str | None, is_follower: bool, server: Server, seconds: float
) -> Run:
    """Time the calls of a program to its own node, or the same calls through redis-py."""
    if not isinstance(server, Redis):
        process = server.processes[server.node(is_follower)]
        return dict(process.ask(is_write=is_write, level=level, seconds=seconds))
    redis = importlib.import_module("redis")
    try:
        with redis.Redis(LOOPBACK, server.port(), socket_timeout=TIMEOUT_SECONDS) as client:
            add, get = partial(client.incrby, "pen", 1), partial(client.get, "pen")
            add()
            return time_calls(add if is_write else get, seconds)
    except redis.RedisError as error:
        raise RuntimeError(error) from error


def _latency(session: Session) -> None:
    workload = Workload("SET", session.options.keys)
    highest: dict[Server, float] = {}

    def measure(percent: int, server: Server, seconds: float) -> Run:
        if server not in highest:
            highest[server] = _load(workload, server, session.options.seconds)["rate"]
        return _load(workload, server, seconds, highest[server] * percent / 100)

    with session.running(session.servers(WITH_WAITAOF)) as servers:
        for percent in (10, 25, 50, 75, 90):
            row = f"p99 of SET at {percent} % of the highest rate"
            session.compare(row, servers, partial(measure, percent), "p99_us")


def _reads(session: Session) -> None:
    names = (*REDIS, "redis-replicas", "ours-3", "ours-3-lease", "ours-3-local")
    _rates(session, names, _both_depths(session.options.keys, "GET"))


def _commands(session: Session) -> None:
    names = (*REDIS, *REPLICATED, "ours-3")
    _rates(session, names, _both_depths(session.options.keys, *COMMANDS))


def _custom(session: Session) -> None:
    _rates(session, WITH_QUOTAS, _three_loads(session.options.keys, "typed machine"))


def _follower(session: Session) -> None:
    load = partial(Workload, "SET", session.options.keys)
    loads = (load(depth=d, is_on_follower=on) for d in (1, PIPELINE) for on in (False, True))
    _rates(session, ["ours-3"], _rows(*loads))


def _peers(session: Session) -> None:
    names = (*WITH_WAITAOF, "etcd", "pyraft-1", "pyraft-3", "pysyncobj")
    keys = min(session.options.keys, PEER_KEYS)
    _rates(session, names, _three_loads(keys, "SET") | _three_loads(keys, "GET"))


def _nodes(session: Session) -> None:
    names = (*WITH_WAITAOF, "ours-5", "ours-7")
    _rates(session, names, _both_depths(session.options.keys, "SET", "GET"))


def _clients(session: Session) -> None:
    loads = (Workload("SET", session.options.keys, count) for count in (1, 10, 50, 200, 1000))
    _rates(session, WITH_WAITAOF, _rows(*loads))


def _pipeline(session: Session) -> None:
    loads = (Workload("SET", session.options.keys, depth=2**power) for power in range(8))
    _rates(session, WITH_WAITAOF, _rows(*loads))


def _value(session: Session) -> None:
    rows = {}
    for size in (4**power for power in range(2, 11)):
        keys = min(session.options.keys, DATA_BYTES_MAX // size)
        rows[f"SET of {size:,} bytes"] = Workload("SET", keys, value_bytes=size)
    _rates(session, WITH_WAITAOF, rows)


def _keys(session: Session) -> None:
    rows = {}
    for keys in (max(1, session.options.many_keys // part) for part in (100, 10, 1)):
        for name in ("SET", "GET") if session.has_memory_for(2 * keys) else ():
            workload = Workload(name, keys, depth=PIPELINE)
            rows[f"{workload.describe()}, {keys:,} keys"] = workload
    _rates(session, ONE_NODE, rows)


def _memory(session: Session) -> None:
    if session.has_memory_for(session.options.many_keys):
        for title, request in VALUE_TYPES.items():
            session.each(ONE_NODE, partial(experiments.memory, title=title, request=request))


SUITES: Final[dict[str, Callable[[Session], None]]] = {
    "table": _table,
    "limiter": _limiter,
    "program": _program,
    "idle": lambda session: session.each(USUAL, experiments.idle),
    "million": lambda session: session.each(USUAL, experiments.many_keys),
    "sessions": lambda session: session.each(USUAL, churn.sessions),
    "models": lambda session: session.each(["shop-1"], experiments.models),
    "failover": lambda session: session.each(["ours-3"], experiments.failover),
    "start": lambda session: session.each(ONE_NODE, experiments.start),
    "memory": _memory,
    "snapshot": snapshot_memory.suite,
    "pauses": lambda session: session.each(ONE_NODE, experiments.pauses),
    "waiting": lambda session: session.each((*REDIS, "ours-3"), experiments.waiting),
    "latency": _latency,
    "clients": _clients,
    "pipeline": _pipeline,
    "value": _value,
    "keys": _keys,
    "commands": _commands,
    "sweep": sweep.suite,
    "custom": _custom,
    "follower": _follower,
    "reads": _reads,
    "nodes": _nodes,
    "peers": _peers,
}
