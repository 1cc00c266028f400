"""A node without consensus: applies commands to handlers as serving would, in one thread."""

from collections.abc import Iterator
from contextlib import contextmanager
from functools import cached_property, partial
from types import SimpleNamespace
from typing import Any

import msgpack

from pyraft_fast._commands.blocking import Wait
from pyraft_fast._commands.gate import Gate
from pyraft_fast._commands.table import unknown_command
from pyraft_fast._config.settings import Settings
from pyraft_fast._native._entry_level import begin_entry, end_entry
from pyraft_fast._native._raw_text import decode_raw
from pyraft_fast._server.clients.features import connection_commands  # noqa: F401  # known on each real node
from pyraft_fast._store.agreement import Agreement
from pyraft_fast._store.rng import SeededRandom
from pyraft_fast._store.store import Store
from pyraft_fast._store.words import arity_error
from pyraft_fast.errors import RaftException
from pyraft_fast.protocol.replies import NIL_ARRAY
from pyraft_fast.worker.worker import Worker
from tests.support.workers import new_worker

START_MS = 1_700_000_000_000


class FakeNode:
    """Each command is its own entry, `step_ms` after the one before."""

    logs_reads = False  # treat reads as if a writing script had called them
    keeps_raw = False  # in replies, as for a connection

    def __init__(self, worker: Worker | None = None, step_ms: int = 0) -> None:
        self.nid, self.addr, self.state = "1", "127.0.0.1:5010", "l"
        self.store, self.command_gate = Store(), Gate()
        self.store.data.pack(1)  # nearly all collections are stored packed
        self.data, self.ttl = self.store.data, self.store.ttl
        self.worker = worker or new_worker()
        self.random = SeededRandom(0)
        self.clock_ms, self.step_ms, self.index = START_MS, step_ms, 0
        self.settings = Settings(self.nid, self.addr)
        self.calls: list[Any] = []
        self.info: dict[str, Any] = {
            "nid": "1",
            "addr": self.addr,
            "role": "leader",
            "leader_nid": "1",
            "leader_addr": self.addr,
            "term": 3,
            "index": 7,
            "members": [
                {"nid": "1", "addr": "127.0.0.1:5010", "role": "leader", "match": 7},
                {"nid": "2", "addr": "127.0.0.1:5020", "role": "follower", "match": 6},
                {"nid": "3", "addr": "127.0.0.1:5030", "role": "follower", "match": 5},
            ],
        }

    def now(self) -> float:
        return self.store.now_ms / 1000

    def check_ttl(self, key: str) -> bool:
        return self.store.check_ttl(key)

    def set_ttl(self, key: str, ts: float) -> None:
        self.store.set_ttl(key, ts)

    def clear_ttl(self, key: str) -> None:
        self.store.clear_ttl(key)

    @cached_property
    def engine(self) -> Any:
        """Has `info` as its status, and records an operator's requests."""
        names = "change", "status", "snapshot", "begin_backup", "read_backup"
        requests = SimpleNamespace({name: partial(self._record, name) for name in names})
        reset_stats = partial(self._record, "reset_stats")
        status = SimpleNamespace(fetch_info=lambda: self.info, reset_stats=reset_stats)
        return SimpleNamespace(requests=requests, status=status)

    def __getattr__(self, name: str) -> Any:
        if not name.startswith(("request_", "read_log", "shutdown")):
            raise AttributeError(name)
        return partial(self._record, name)

    def _record(self, name: str, *args: Any) -> Any:
        self.calls.append((name, *args))
        return (name, *args)

    def run(self, *words: Any) -> Any:
        """Run one command; errors raise."""
        row = self.worker.table.resolve(words[0])
        if row is None:
            raise unknown_command(words)
        if not row.fits(words):
            raise arity_error(row.name)
        if row.write or self.logs_reads:
            self.index += 1
            self.clock_ms += self.step_ms
            self.store.begin(self.clock_ms)
            self.random.seed(self.index)
        else:
            self.store.begin_read(self.clock_ms)
        reply = row.function(self, list(words))
        return reply if self.keeps_raw else decode_raw(reply)

    def ask(self, *words: Any) -> Any:
        """Run one command; an error is returned."""
        try:
            return self.run(*words)
        except RaftException as error:
            return error


def shown(value: Any) -> Any:
    """Convert a reply to plain values for comparison. Errors become their wire text."""
    if isinstance(value, RaftException):
        return f"-{value.wire()}"
    if value is NIL_ARRAY or isinstance(value, Wait):
        return None
    if isinstance(value, dict):
        return {shown(k): shown(v) for k, v in value.items()}
    if isinstance(value, (str, bytes, int, float, type(None))):
        return value
    return [shown(item) for item in value]


def reloaded(node: FakeNode) -> FakeNode:
    """A second node that got the first one's snapshot, through msgpack as on disk."""
    twin = FakeNode(step_ms=node.step_ms)
    twin.clock_ms, twin.index = node.clock_ms, node.index
    twin.random.setstate(node.random.getstate())
    for item in node.store.dump_items():
        packed = msgpack.packb(item, unicode_errors="surrogateescape")
        loaded = msgpack.unpackb(packed, unicode_errors="surrogateescape", strict_map_key=False)
        twin.store.load_item(*loaded)
    return twin


def snapshot_of(store: Store) -> bytes:
    """The bytes of the store's items in a snapshot."""
    chunks: list[bytes] = []
    store.dump_items().encode(lambda _, chunk: chunks.append(chunk), 1 << 20, 1 << 20)
    return b"".join(chunks)


def at_level(level: int) -> FakeNode:
    node = FakeNode()
    node.store.agree(Agreement(level))
    return node


@contextmanager
def in_entry(store: Store) -> Iterator[None]:
    """Within the block, values behave as they do while this store applies a log entry."""
    begin_entry(store.level)
    try:
        yield
    finally:
        end_entry()
