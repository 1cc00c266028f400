"""Bugs in computed writes and timers. Scenarios catch those without a number of seeds."""

from typing import Final

from tests.sim.bug import Bug, bug

_IS_VALID: Final = "_server.machine_writes.apply:ResultApplier.is_valid"
_WRITES: Final = "_server.machine_writes."
_KINDS: Final = ("machines",)

MACHINES: Final[list[Bug]] = [
    bug(
        "computed-from-any-state",
        "an entry takes effect although the one that it builds on was skipped",
        (_IS_VALID, "header.base != self.state_id()", "False"),
    ),
    bug(
        "computed-outlives-item",
        "an entry takes effect after an item that it saw has expired",
        (_IS_VALID, "not 0 < header.until_ms <= head.time_ms", "True"),
    ),
    bug(
        "computed-in-another-term",
        "an entry takes effect although a new term has extended a lease that it saw expire",
        (_IS_VALID, "header.term != head.term", "False"),
    ),
    bug(
        "computed-ahead-of-time",
        "an entry takes effect before the end of an item that it saw as expired",
        (_IS_VALID, "header.since_ms <= head.time_ms", "True"),
    ),
    bug(
        "replaced-timer-runs",
        "the call for a timer runs the later timer that has replaced it",
        (
            "machines._classes.timer_table:TimerTable.fire",
            "_ms(self.due_time(timer)) == due_ms",
            "due_ms",
        ),
    ),
    bug(
        "blind-to-flight",
        "a call does not see the changes of the entries in flight",
        (
            f"{_WRITES}pipeline:MachineWritePipeline.changes_seen_by",
            "seen.append(entry.changes)",
            "pass",
        ),
        seeds=20,
        kinds=_KINDS,
    ),
    bug(
        "leader-stores-more",
        "the log has another value than the one that the leader stores from its own result",
        (
            "_store.results:_put_items",
            "out.put(stored)",
            "out.put(float(stored) if type(stored) is int else stored)",
        ),
        seeds=10,
        kinds=_KINDS,
    ),
    bug(
        "stale-verdict",
        "the pipeline is told when it may execute calls, but not when it must stop",
        (
            "_server.cluster.availability:Availability._let_write",
            "self._owner.availability_changed()",
            "self.may_compute() and self._owner.availability_changed()",
        ),
        seeds=20,
        kinds=_KINDS,
    ),
    bug(
        "index-blind-to-flight",
        "an index does not show the changes in flight",
        ("machines._indexes.indexer:Indexer.with_in_flight", "not overlay.items", "True"),
        seeds=20,
        kinds=_KINDS,
    ),
    bug(
        "reads-see-flight",
        "reads find changes in an index that are not committed",
        (
            "machines._indexes.query:Query.__init__",
            "index.sorted if table.overlay is None",
            "index.in_flight or index.sorted if table.overlay is None",
        ),
    ),
    bug(
        "refused-call-counts",
        "calls build on one that its transaction has not run",
        ("_server.machine_writes.apply:ResultApplier.end", "outdate(self._store)", "pass"),
        (f"{_WRITES}entry:PendingBatch.is_barrier", " or self.has_watched_call", ""),
    ),
    bug(
        "leader-drops-argument",
        "a leader with older types computes a newer caller's write",
        (f"{_WRITES}driver:MachineWriteDriver._start", "if node is SENDER:", "if False:"),
    ),
    bug(
        "unknown-field-dropped",
        "older code stores an item without the fields that it does not know",
        (
            "machines._values.class_changes.unknown_fields:UnknownFields.lowered",
            "if codec.",
            "if 1 or codec.",
        ),
    ),
    bug(
        "parts-without-check",
        "long results take effect although another entry has dropped their first parts",
        (_IS_VALID, "header.parts and header.parts !=", "False and header.parts !="),
    ),
    bug(
        "session-set-back",
        "a change set uses up a number that its session has passed",
        (f"{_WRITES}apply:ResultApplier.judge", "return NUMBER_USED", "pass"),
    ),
    bug(
        "half-a-change-set",
        "a change set takes effect although one of its batches has been applied",
        ("_server.writes.sessions:Sessions.judge_all", "!= FRESH", "in (GAP, STALE)"),
    ),
    bug(
        "hung-write-runs-again",
        "a write whose caller has timed out is started on the next leader too",
        (f"{_WRITES}entry:own_batch", "sent.ops is None", "False"),
    ),
]
