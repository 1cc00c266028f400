"""Bugs between consensus and clients: ring, sessions, reads, replies, time and randomness."""

from typing import Final

from tests.sim.bug import SERVICE, Bug, bug

_APPLIER: Final = "_server.apply.applier:Applier."
_PROPOSER: Final = "_server.writes.propose:Proposer."
_GATE: Final = "_server.reads.queue:ReadQueue."
_JUDGE: Final = "_server.writes.sessions:Sessions.judge"
_OWN: Final = (
    f"{_APPLIER}_own",
    "start == self._proposer.start",
    "start == self._proposer.start"
    " and [b.number for b in list(self._proposer._sent)[:1]] == [batch]",
)  # keeps a duplicate of the node's own batch from tripping the check on batch order

SESSIONS: Final[list[Bug]] = [
    bug(
        "no-dedup",
        "a batch that is sent again takes effect again",
        (_JUDGE, "return DUPLICATE if batch <= last else GAP", "return FRESH"),
        _OWN,
        seeds=40,
    ),
    bug(
        "dedup-by-position",
        "only a copy right behind its original is known as one",
        (_JUDGE, "if batch == last + 1:", "if batch != last:"),
        _OWN,
        seeds=40,
    ),
    bug(
        "gap-accepted",
        "a batch takes effect although an earlier one of its session is missing",
        (_JUDGE, "if batch == last + 1:", "if batch > last:"),
        _OWN,
        seeds=300,
    ),
    bug(
        "snapshot-without-sessions",
        "a node that starts from a snapshot forgets which batches were applied",
        (f"{_APPLIER}meta", "self.sessions.copy()", "{}"),
        _OWN,
        seeds=40,
    ),
    bug(
        "sessions-lost-at-load",
        "loading a snapshot leaves out the sessions in it",
        (f"{_APPLIER}adopt", "self.sessions.replace(meta.sessions)", "pass"),
        _OWN,
        seeds=40,
    ),
    bug(
        "sessions-cleared-by-change",
        "a membership entry makes the cluster forget which batches it has applied",
        (
            f"{_APPLIER}_config",
            "self.sessions.keep(member.incarnation for member in self.members.members)",
            "self.sessions.keep(())",
        ),
        _OWN,
        seeds=10,
    ),
    bug(
        "carried-write-again",
        "a write with a number that was answered before takes effect again",
        ("_commands.data.once:Once.find", "number <= newest", "number < newest"),
        seeds=40,
    ),
    bug(
        "answer-of-another-write",
        "another command under a known number gets that number's answer",
        ("_commands.data.once:Once._repeat", "stored_hash != write.command_hash", "False"),
        seeds=10,
    ),
    bug(
        "carried-write-forgotten",
        "a snapshot brings back no numbers of writes",
        (
            "_store.databases:Databases.load",
            "return self.enter(number)",
            'return self.enter("none" if number == "sessions" else number)',
        ),
        seeds=40,
    ),
]

RING: Final[list[Bug]] = [
    bug(
        "ring-skips-after-block",
        "when the ring was full, the entry that found no room is left out",
        (
            "_consensus.publisher:Publisher.pump",
            "if self._blocked is None or self._put(self._blocked):",
            "if True:",
        ),
        seeds=300,
    ),
    bug(
        "ring-begins-late",
        "publishing goes on one entry behind what the serving side lacks first",
        (
            "_consensus.publisher:Publisher.begin",
            "published = applied",
            "published = applied + 1",
        ),
        seeds=10,
    ),
    bug(
        "ring-begins-early",
        "publishing goes on with an entry that the serving side has",
        (
            "_consensus.publisher:Publisher.begin",
            "published = applied",
            "published = max(0, applied - 1)",
        ),
    ),
    bug(
        "published-before-commit",
        "the ring takes what the log holds, committed or not",
        (
            "_consensus.driver:Driver._turn",
            "self.publisher.pump(work.commit, self.raft.log)",
            "self.publisher.pump(self.raft.log.last, self.raft.log)",
        ),
        seeds=10,
    ),
]

READS: Final[list[Bug]] = [
    bug(
        "read-before-applied",
        "a read runs when its index is known, not when it is applied",
        (f"{_GATE}came_back", "if index <= applied:", "if True:"),
        seeds=40,
    ),
    bug(
        "read-joins-older-round",
        "a read that arrives now is answered by a round that was asked before",
        (
            f"{_GATE}came_back",
            "group.clock_ms = clock_ms\n",
            "group.clock_ms = clock_ms\n"
            "    for late, other in list(self._asked.items()):\n"
            "        if late > context and other.level == group.read_level:\n"
            "            self.came_back(late, index, clock_ms, applied)\n",
        ),
        seeds=600,
    ),
    bug(
        "shown-lease-kept",
        "the lease that shows is not taken back from a leader that steps down or hands over",
        (
            "_consensus.lease_notice:LeaseNotice.show",
            "not lease.equals(self._shown)",
            "lease.until_ms",
        ),
        seeds=300,
    ),
    bug(
        "shown-lease-late",
        "a new commit index shows only after other nodes were told of it",
        (
            "_consensus.driver:Driver._turn",
            "self._notice.show()",
            "self._loop.call_later(0.02, self._notice.show)",
        ),
        seeds=10,
    ),
    bug(
        "shown-lease-unapplied",
        "a read by the lease that shows does not wait for what the lease covers",
        ("_server.replica.turn:Turn.lease", "if index != self._applier.index", "if False"),
        seeds=300,
    ),
    bug(
        "shown-lease-endless",
        "nobody looks whether the lease that shows has ended",
        (f"{_GATE}_use_lease", "now_ns >= until_ms * NS_PER_MS", "not until_ms"),
    ),
    bug(
        "direct-read-unchecked",
        "a read in its caller's thread does not ask whether the data are current",
        (
            "_server.clients.program.direct:DirectReads._admits",
            "bool(read_level.is_current is not None and read_level.is_current())",
            "True",
        ),
        seeds=10,
    ),
    bug(
        "max-age-from-answer",
        "the age of data counts from when a round was confirmed, not from when it was asked",
        (f"{_GATE}_fulfil", "group.asked_ns", "self.steady_ns()"),
    ),
]

ANSWERS: Final[list[Bug]] = [
    bug(
        "uncertain-called-refused",
        "a write that may have happened is answered as one that did not",
        (
            f"{_PROPOSER}drop_session",
            "error = error or Uncertain(",
            "error = error or ClusterDown(",
        ),
        (f"{_PROPOSER}_give_up_sent", "error = Uncertain(", "error = ClusterDown("),
        seeds=40,
    ),
    bug(
        "stopped-at-once",
        "a node that is told to stop does not wait for what is under way",
        (
            "_server.process.shutdown:ShutdownSequence._finish",
            "if may_wait and",
            "if not may_wait and",
        ),
        seeds=300,
    ),
    bug(
        "removed-without-a-word",
        "a removed node never hears what became of the last commands it had sent",
        ("_raft.membership_change:_notify_removed", "replication.part_from(raft, peer)", "pass"),
        seeds=300,
    ),
    bug(
        "expiry-by-local-clock",
        "keys end by the clock of the node that applies, not by the entry's time",
        (
            "_store.store:Store.begin",
            "self.now_ms = self.entry_ms = time_ms\n",
            f"self.now_ms = self.entry_ms = time_ms = {SERVICE}.system.wall_ms()\n",
        ),
        seeds=10,
    ),
    bug(
        "entry-time-goes-back",
        "a leader stamps entries with its own clock, even if the log is ahead of it",
        ("_raft.raft:Raft.propose", "if now_ms > self.clock_ms:", "if now_ms:"),
        seeds=40,
    ),
    bug(
        "dice-of-the-process",
        "random commands draw from the node's own dice, not from the entry's",
        (f"{_APPLIER}rng", "self._store.databases.seed", "self._system.new_seed()"),
        seeds=10,
    ),
]

REPAIRS: Final[list[Bug]] = [
    bug(
        "repair-without-stuck-majority",
        "a node that differs alone declares that its data count",
        (
            "_server.repair.repair:Repair._may_break_tie",
            "1 + len(monitor.peers.stuck(others)) <= len(comparer.voters) // 2",
            "False",
        ),
        ("_server.digests.ties:judge", "if len(silent) >= majority:", "if False:"),
    ),
]

SERVING: Final[list[Bug]] = [*SESSIONS, *RING, *READS, *ANSWERS, *REPAIRS]
