"""The parameters that a seed draws before the run: sizes, times and the severity of faults."""

from collections.abc import Collection
from dataclasses import dataclass, field
from random import Random
from typing import Any

from pyraft_fast._base.limits import WINDOW_BYTES_MIN
from pyraft_fast._consensus.snapshots.disk_space import TAIL_BYTES_MAX
from pyraft_fast._native._entry import HEADER_SIZE
from tests.sim import features


@dataclass
class Options:
    """The caller's options. `seconds` is how long faults last (0: the seed decides)."""

    seconds: float = 0.0
    trace: bool = False  # keep every line instead of the last ones
    lines: int = 120  # how many trace lines a violation carries
    nodes: int = 0  # 0: the seed decides
    kinds: tuple[str, ...] | None = None  # of clients with connections; None: the seed decides
    diverges: bool = False  # end every run with the fault of `diverging`, not one in four
    # See `features`. None: the seed decides. Without any, a run is short and tests the core.
    features: tuple[str, ...] | None = ()


ELECTIONS = ((120, 240), (120, 240), (400, 800))  # longer timeouts let clocks drift further apart
KINDS_SHARE = 0.35  # of runs that have clients with connections
SLOW_SHARE = 0.15  # of runs with long messages on a slow network
MIXED_SHARE = 0.3  # of runs in which nodes have different settings
DRIFT_MAX = 0.2  # the largest drift for which leases are guaranteed

PLANNED = ("", "", "", "", "", "stop", "stop", "transfer", "remove")
LEVELS = (
    ("linearizable",),
    ("linearizable",),
    ("lease",),
    ("linearizable", "lease", "local"),
    ("linearizable", "lease", "local", "max-age:50", "max-age:300"),
)


@dataclass
class Shape:
    """One run's constants."""

    nodes: int = 3
    fault_seconds: float = 3.0
    heartbeat_ms: int = 40
    election_ms_min: int = 120
    election_ms_max: int = 240
    is_mixed: bool = False  # every start of a node draws its own timeouts, read level and priority
    log_max: int = 1000
    segment_bytes: int = 16384
    ring_bytes: int = 65536
    window_bytes: int = WINDOW_BYTES_MIN
    chunk_bytes: int = 1024
    tail_entries: int = 10
    tail_bytes_max: int = TAIL_BYTES_MAX
    snapshot_seconds: float = 0.05  # that writing one may take
    answer_seconds: float = 1.0
    held_seconds: float = 1.0  # shorter than some pauses, so that held replies are refused
    disk_delay: tuple[float, float] = (0.0002, 0.001)
    late_seconds: float = 0.02  # that a disk thread's report may take, now and then
    clients: int = 3
    keys: int = 3
    think: float = 0.03
    drift: float = 0.0  # how much faster one machine's clock may run than another's
    skew_ms: int = 0
    delay: float = 0.001
    jitter: float = 0.001
    loss: float = 0.0
    repeat: float = 0.0
    overtake: float = 0.0
    pace: float = 0.15  # seconds between faults
    reads: str = "linearizable"  # the nodes' default read level
    levels: tuple[str, ...] = ()  # clients draw each read's level from these
    digests: str = "sampled"
    founding: str = "files"  # or "join": the nodes find each other
    append_bytes: int = 1 << 20  # of entries in one message
    append_entries: int = 4096
    inflight: int = 64  # messages
    cache_entries: int = 1 << 16  # log entries kept in memory
    pending_batches: int = 256  # in flight per node
    read_bytes: int = 4096  # per socket read
    read_ahead: int = 65536  # how far a read of a log file goes beyond the request
    speed: float = 0.0  # the network's bytes per second for long messages; 0: unlimited
    long_bytes: int = 1 << 16  # a message counts as long while this many bytes are unsent
    probe_bytes: int = 1 << 16  # bytes of entries sent to a peer whose log is unknown
    queue_bytes: int = 96 << 20  # unsent bytes at which a link accepts no more
    value_bytes: int = 0  # the size of the longest value; 0: no long values
    kinds: tuple[str, ...] = ()  # of clients with connections; see `kinds`
    memory_bytes: int = 0  # a node's memory limit
    eviction: str = "noeviction"
    features: frozenset[str] = frozenset()
    planned: str = ""  # the planned event after healing
    weights: dict[str, int] = field(default_factory=dict)

    def settings(self, node: str, starts: int) -> dict[str, Any]:
        """The settings that may differ between nodes, and between the starts of one `node`."""
        least, most, reads = self.election_ms_min, self.election_ms_max, self.reads
        if not self.is_mixed:
            return {"heartbeat_ms": self.heartbeat_ms, "election_ms": (least, most), "reads": reads}
        rng = Random(f"{node} {starts}")
        # Short timeouts win elections, so all begin with a long one, as before a rolling change.
        elections = ELECTIONS if starts > 1 else ELECTIONS[-1:]
        return {
            "heartbeat_ms": rng.choice((self.heartbeat_ms // 2, self.heartbeat_ms)),
            "election_ms": rng.choice(elections),
            "reads": rng.choice((reads, "lease")),
            "priority": rng.choice((0, 1, 1, 1, 2)),
            "failover_wait_seconds": rng.choice((0, 0, 0, 1)),
        }


def draw(rng: Random, options: Options, faults: dict[str, int], kinds: Collection[str]) -> Shape:
    """Draw a run's shape. Each run omits some faults and boosts others, as faults mask each
    other."""
    shape = Shape()
    shape.nodes = options.nodes or rng.choice([1, 2, 3, 3, 3, 3, 3, 3, 3, 3, 3, 4, 5, 5, 7])
    shape.fault_seconds = options.seconds or rng.choice([1.5, 2.0, 2.0, 3.0, 3.0, 5.0])
    shape.log_max = rng.choice([5, 20, 60, 1000])
    shape.segment_bytes = rng.choice([4096, 8192, 65536])
    shape.read_ahead = {4096: HEADER_SIZE, 8192: 300, 65536: 65536}[shape.segment_bytes]
    shape.ring_bytes = rng.choice([4096, 16384, 65536])
    shape.window_bytes = {4096: 1, 16384: 512, 65536: WINDOW_BYTES_MIN}[shape.ring_bytes]
    shape.chunk_bytes = rng.choice([64, 256, 4096])
    shape.tail_entries = rng.choice([0, 3, 20, 200])
    shape.answer_seconds = rng.choice([0.5, 1.0, 2.0])
    shape.disk_delay = rng.choice([(0.0001, 0.0005), (0.0005, 0.003), (0.001, 0.02), (0.0, 0.1)])
    shape.clients = rng.choice([1, 2, 4, 6])
    shape.keys = rng.choice([1, 2, 4, 5])
    shape.think = rng.choice([0.01, 0.03, 0.06])
    shape.drift = rng.choice([0.0, 0.05, DRIFT_MAX])
    shape.skew_ms = rng.choice([0, 100, 3_600_000])
    shape.delay = rng.choice([0.0002, 0.001, 0.005])
    shape.jitter = rng.choice([0.0002, 0.002, 0.01])
    shape.loss = rng.choice([0.0, 0.0, 0.01, 0.05, 0.2])
    shape.repeat = rng.choice([0.0, 0.0, 0.02, 0.1])
    shape.overtake = rng.choice([0.0, 0.0, 0.05, 0.2])
    shape.pace = rng.choice([0.05, 0.1, 0.2])
    shape.reads = rng.choice(["linearizable", "linearizable", "lease"])
    shape.levels = rng.choice(LEVELS)
    shape.digests = rng.choice(["off", "sampled", "all"])
    shape.founding = rng.choice(["files"] * 11 + ["join"])
    shape.append_bytes = rng.choice([1, 300, 1 << 20, 1 << 20])
    shape.append_entries = rng.choice([1, 5, 4096])
    shape.inflight = rng.choice([1, 3, 64, 64])
    shape.cache_entries = rng.choice([2, 16, 1 << 16])
    shape.pending_batches = rng.choice([1, 4, 256, 256])
    shape.weights = {name: weight * rng.choice([0, 1, 1, 4]) for name, weight in faults.items()}
    shape.election_ms_min, shape.election_ms_max = rng.choice(ELECTIONS)
    if rng.random() < SLOW_SHARE:
        _slow_down(shape, rng)
    shape.planned = rng.choice(PLANNED)
    if shape.planned == "remove" and shape.digests == "all":
        shape.planned = "stop"  # nothing confirms the last replies of a removed node
    if options.kinds is not None:
        shape.kinds = options.kinds
    elif rng.random() < KINDS_SHARE:
        shape.kinds = tuple(rng.sample(list(kinds), rng.choice((1, 1, len(kinds)))))
    if shape.kinds:
        shape.clients = min(shape.clients, 2)  # the other kinds add load too
        shape.fault_seconds = min(shape.fault_seconds, 3.0)  # these runs have extra phases
        if not shape.value_bytes:  # snapshots of long values would never catch up
            shape.tail_entries = min(shape.tail_entries, 3)  # so that nodes install snapshots
    shape.tail_bytes_max = 2000 * (shape.tail_entries + 1)
    shape.is_mixed = rng.random() < MIXED_SHARE
    return shape


def add_features(shape: Shape, rng: Random, names: Collection[str] | None) -> None:
    """Give a run these features, or a random half of all."""
    shape.features = drawn = features.draw(rng) if names is None else frozenset(names)
    shape.nodes = 1 if "one node" in drawn else rng.choice([2, 3, 3, 3, 3, 3, 3, 3, 4, 5])
    shape.kinds = tuple(name for name in features.CLIENTS if name in drawn)
    if "repairs" in drawn:  # a `Config` refuses them, and has its own write for operators
        shape.kinds += ("config",)
    shape.clients, shape.fault_seconds = min(shape.clients, 2), min(shape.fault_seconds, 3.0)
    shape.weights.update({name: one * (name in drawn) for name, one in features.FAULTS.items()})
    shape.chunk_bytes = max(shape.chunk_bytes, 1024)  # the snapshots of machines are larger
    if "full memory" in drawn:
        shape.memory_bytes = 1000
    if "nodes differ" in drawn and shape.digests == "off":
        shape.digests = "sampled"


def _slow_down(shape: Shape, rng: Random) -> None:
    """Slow the network so that the longest values take longer than an election timeout."""
    shape.speed = rng.choice([20_000.0, 60_000.0])
    shape.value_bytes = int(shape.speed * shape.election_ms_max / 1000 * 2)
    shape.long_bytes = rng.choice([512, 2048])
    shape.probe_bytes = rng.choice([300, 2000, 1 << 16])
    shape.queue_bytes = rng.choice([shape.value_bytes // 2, 4 * shape.value_bytes, 96 << 20])
