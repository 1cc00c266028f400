"""Replays the log inside a program's process, with the real applier, and answers queries about it.

Handlers see the node as they would while it applies its log: data, time, random numbers and
deadlines all come from the entries. The node has no threads, ports or files.

This is the child's end of the pipe, and `program.ReplayProgram` is the other. A query such as
["run", start, 207] calls `Player.answer_run`. The tools send their queries in these orders:

    restore                  "run", then "save"
    replay, first process    "run" or "checksums", then "state": finds what differs
    replay, second process   "trace", then "plain_bytes" and "held": collects examples
    versions                 "forecast"

The first query in each row builds the data, and the others refer to those data.

The log holds fingerprints of the handlers' code, so we can tell which handlers have been edited
since. A node must not run the log through edited code, or skip a command, because its data could
then differ from the others'. A replay carries on in both cases, and lists them in its summary.
"""

import asyncio
import os
import sys
import traceback
from collections import Counter
from multiprocessing.connection import Connection
from typing import Any, Final, NoReturn, TypedDict

from pyraft_fast._base.serialization import packb, unpackb
from pyraft_fast._commands.signed_names import unsigned
from pyraft_fast._native._entry import header
from pyraft_fast._server.apply.applier import Applier, NodeFailure
from pyraft_fast._server.callbacks import Callbacks
from pyraft_fast._server.consensus import Consensus, ConsensusEvents
from pyraft_fast._server.digests.running_digest import OFF, RunningDigest
from pyraft_fast._server.dispatch.bound_command import BoundCommand
from pyraft_fast._server.process.engine import Engine
from pyraft_fast._server.process.refusals import handler_refusals
from pyraft_fast._server.process.service import NodeService
from pyraft_fast._server.snapshots.loader import load_in_steps
from pyraft_fast._server.upgrades.programs import CannotApply, Functions
from pyraft_fast._storage.disk import OS_DISK
from pyraft_fast._storage.parts import hashable
from pyraft_fast._storage.snapshot import write_snapshot
from pyraft_fast._store.targets import SYSTEM_TARGET
from pyraft_fast._tools.replay.differences import held_by
from pyraft_fast._tools.replay.forecast import HandlerRollout, forecast
from pyraft_fast._tools.replay.history import History
from pyraft_fast._tools.replay.outcome_check import ReplayCheck
from pyraft_fast._tools.replay.states import blocks, store_checksums
from pyraft_fast._tools.replay.tracer import Checksums, Trace, Tracer
from pyraft_fast.errors import CommandError, DamagedFile, RaftException, broken
from pyraft_fast.machines._classes.shape import shape_of
from pyraft_fast.node import RaftNode

READY: Final = b"ready"  # the program has reached the start of its node
END: Final = b""  # ends an answer that consists of several messages
# An entry names the incarnation of the node whose clients wait for its replies. The player has no
# clients, so it takes one that no entry has. 0 would not do, since it marks entries of no node.
NO_NODE: Final = 2**64 - 1


class ReplaySummary(TypedDict):
    """The player's report on one replay. Commands are given by name."""

    index: int  # the last entry that was applied
    goes_on: bool  # the log has entries after the last one that was asked for
    read_error: str  # why the log ended early, if it did
    commands: int  # how many ran, without system commands
    repairs: list[int]  # the entries at which nodes took another node's data
    has_results: bool  # the data include results of machines' writes

    missing: dict[str, int]  # the log has these commands, so many times, but the program does not
    failures: dict[str, int]  # their handlers raised, so many times
    # The subset of `changed` in which the handler itself, or code that it names, was edited.
    surely_edited: list[str]
    # Their fingerprint differs from the log's. It also covers code that a handler merely might
    # reach, as through `getattr`, so the edit may be harmless.
    changed: list[str]
    superseded: list[str]  # the program also has a newer version of them, which did not run

    differing_index: int  # the first entry whose outcome is not the recorded one, or 0
    differing: list[str]  # the commands of that entry
    unchecked_count: int  # how many entries have an outcome that was not recorded
    checked_count: int  # how many have one that was
    has_old_outcomes: bool  # handlers have run below level 13, and count as not recorded


class _ReplayApplier(Applier):
    """An applier that, unlike a node's, continues past commands that the program lacks."""

    def __init__(self, service: NodeService, running_digest: RunningDigest) -> None:
        super().__init__(
            service.host,
            service.replica.agreement.dispatch_table,
            service.replica.paths.proposer,
            service.replica.paths.read_queue,
            lambda: None,  # the callback for a change of members
            running_digest,
        )
        self.incarnation = NO_NODE
        self._program_versions = service.replica.agreement.versions
        self.missing: Counter[str] = Counter()
        self.system_command_count = 0

    @property
    def failures(self) -> dict[str, int]:
        return dict(self._dispatch_table.failures)

    def changed(self) -> list[str]:
        return sorted(
            self._program_versions.chooser.accepted.keys()
            & self._program_versions.chooser.used.keys()
        )

    def surely_edited(self) -> list[str]:
        return [
            key for key in self.changed() if key in self._program_versions.chooser.surely_edited
        ]

    def superseded(self) -> list[str]:
        offers = self._program_versions.offers
        return [
            key
            for key, version in sorted(self._program_versions.chooser.used.items())
            if any(offer.version > version for offer in offers.get(key, ()))
        ]

    def find_command(self, target: int, words: Any) -> Any:
        """Look up a command as a node does, with a stand-in for unknown commands.

        The stand-in takes from 1 to UNLIMITED words, counts the command as missing, and fails.

        While `_digesting` is set, the base class has the running digest wrap the command, which is
        how a `Tracer` sees it. We never wrap system commands, so they are not traced or numbered.
        """
        if target == SYSTEM_TARGET:
            self.system_command_count += 1
            try:
                return self._dispatch_table.find_logged(target, words[0])
            except CannotApply:  # a migration that this program lacks
                return BoundCommand(words[0], self._refuse_missing, self._dispatch_table.failures)
        try:
            return super().find_command(target, words)
        except NodeFailure:
            command = BoundCommand(
                unsigned(words[0]).lower(),
                self._refuse_missing,
                self._dispatch_table.failures,
            )
            # Two programs are compared run by run. If only one of them had this command and
            # traced it, every later run would be compared with the wrong one.
            return self._running_digest.digested(command) if self._digesting else command

    def _refuse_missing(self, node: Any, words: Any) -> NoReturn:
        name = unsigned(words[0]).lower()
        self.missing[name] += 1
        raise CommandError(f"this program has no handler {name!r}")


class Player(Engine):
    """Replaces the engine of the program's node. `history` and `pipe` must be set first."""

    # The node takes no lock on its folder. Nor does it look there for a node that another worker
    # of a web server has started.
    uses_folder = False
    history: History
    pipe: Connection
    _host: RaftNode
    _applier: _ReplayApplier  # of the latest replay

    def start(self) -> None:
        """Answer queries until the parent is done, then exit without returning to the program."""
        try:
            self.pipe.send_bytes(READY)
            while True:
                name, *fields = unpackb(self.pipe.recv_bytes())
                getattr(self, f"answer_{name}")(*fields)
        except EOFError, ConnectionError:  # the parent is gone
            os._exit(0)
        except BaseException:  # the program must not catch this and continue
            traceback.print_exc()
            sys.stderr.flush()
            os._exit(1)

    def answer_run(self, start: list[Any], until: int) -> None:
        """Load a `StartingPoint`, replay up to and including entry `until`, and send a summary."""
        self._send(self._play(start, until, RunningDigest(OFF, self._host.store)))

    def answer_save(self, path: str) -> None:
        """Write the data as a snapshot, after `run`. Sends an error's text, or ""."""
        meta = self._applier.meta(self.history.members.cluster)
        try:
            write_snapshot(path, meta, self._host.store.dump_items())
        except RaftException as error:
            self._send(str(error))
        else:
            self._send("")

    def answer_checksums(self, start: list[Any], until: int) -> None:
        """Replay, and send a number for each run's name, and checksums of its reply and changes.

        They go in blocks. One more message has the summary, and how often each command ran.
        """
        store = self._host.store
        checksums = Checksums(store, self.pipe.send_bytes)
        summary = self._play(start, until, Tracer(store, checksums))
        checksums.flush()
        self.pipe.send_bytes(END)
        self._send([summary, checksums.counts()])

    def answer_trace(
        self, start: list[Any], until: int, numbers: list[int], keys: list[Any]
    ) -> None:
        """Replay, and send the details of some runs, and the command that last wrote each key.

        `numbers` are the runs' positions in this replay, counted from 0. They are not log indexes.
        """
        store = self._host.store
        trace = Trace(store, numbers, map(hashable, keys))
        self._play(start, until, Tracer(store, trace))
        self._send([trace.seen, trace.writers()])

    def answer_forecast(self, path: str, report: dict[str, Any]) -> None:
        """Load a backup, and send the `forecast` for it, after blocks that say how far it is.

        `report` is the reply to RAFT.VERSIONS.
        """

        def progress(*fields: object) -> None:
            self._send(fields)

        host = self._host
        progress("loading the backup", 0, 0)
        applier = self._set_up(RunningDigest(OFF, host.store))
        for _ in load_in_steps(path, host, applier, OS_DISK):
            continue

        functions = Functions(host.worker_map)
        offers = functions.scan()
        rollout = HandlerRollout.of(report, functions.definitions)
        found = forecast(host.store, host.machines.versions, offers, rollout, progress)
        tables = {offset: worker.table for offset, worker in host.worker_map.items()}
        found["refused"] += handler_refusals(tables)
        self.pipe.send_bytes(END)
        self._send(found)

    def answer_state(self) -> None:
        """Send the checksums of all keys in blocks."""
        for block in blocks(store_checksums(self._host.store)):
            self.pipe.send_bytes(block)
        self.pipe.send_bytes(END)

    def answer_plain_bytes(self) -> None:
        """Send the names of the machines' fields that hold raw bytes.

        The tool decodes a machine's bytes as msgpack to show them, and must leave these alone.
        """
        machines = self._host.machines
        self._send([field for kind in machines for field in shape_of(kind).plain_bytes])

    def answer_held(self, keys: list[Any]) -> None:
        """Send the value and the deadline of each of these keys."""
        self._send([held_by(self._host.store, hashable(key)) for key in keys])

    def _send(self, answer: Any) -> None:
        self.pipe.send_bytes(packb(answer))

    def _play(self, start: list[Any], until: int, running_digest: RunningDigest) -> ReplaySummary:
        """Load a starting point, and apply the log up to entry `until`, a gap or its end.

        The applier passes commands through `running_digest`, which lets a `Tracer` observe them.
        One that is OFF observes nothing. `start` is [a snapshot's path or "", its index].
        """
        applier = self._set_up(running_digest)
        path, index = start
        if path:
            for _ in load_in_steps(path, self._host, applier, OS_DISK):
                continue
        if applier.index != index:
            raise DamagedFile(f"{path} belongs to entry {applier.index}, not {index}")

        # Have the applier compare each entry's outcome with the recorded one, and tell us of
        # repairs. We cannot carry out a repair, because its data are not in the log.
        check = ReplayCheck(self._host.store, self.history.outcomes(index, until))
        applier.check_with(check)
        repairs: list[int] = []
        self._host.store.databases.repairs.on_entry = lambda _: repairs.append(applier.index)

        gap, goes_on = "", False
        for record in self.history.entries(index):
            at = header(record).index
            if at > until:
                goes_on = True
                break
            if at != applier.index + 1:
                gap = f"entries {applier.index + 1} to {at - 1} are not in any file"
                break
            applier.record(record)

        return {
            "index": applier.index,
            "commands": applier.commands_total - applier.system_command_count,
            "missing": dict(applier.missing),
            "failures": applier.failures,
            "changed": applier.changed(),
            "surely_edited": applier.surely_edited(),
            "superseded": applier.superseded(),
            "differing": check.differing,
            "differing_index": check.differing_index,
            "unchecked_count": check.unchecked_count,
            "checked_count": check.checked_count,
            "has_old_outcomes": check.has_old_outcomes,
            "repairs": repairs,
            "has_results": bool(applier.results.state_id()),  # empty until results are stored
            "goes_on": goes_on,
            "read_error": gap or self.history.read_error,
        }

    def _set_up(self, running_digest: RunningDigest) -> _ReplayApplier:
        """Empty the data, build the parts of a node without starting them, and return the applier.

        The event loop never runs. We call `applier.record` ourselves to apply each entry.
        """
        host = self._host
        host.store.clear()
        loop = asyncio.new_event_loop()
        service = NodeService(host, self.settings, Callbacks(host), loop, _no_consensus)

        # A node would stop at a handler whose code has changed. Here it must run, and be reported.
        versions = service.replica.agreement.versions
        versions.chooser.accept_changes()
        versions.refresh()  # reads the program's tables of handlers
        applier = _ReplayApplier(service, running_digest)
        self._applier = applier
        service.replay_with(applier)
        self.thread.stand_in(service)  # handlers expect to run in the serving thread
        return applier


def _no_consensus(loop: asyncio.AbstractEventLoop, events: ConsensusEvents) -> Consensus:
    raise broken("a replay starts no consensus process")
