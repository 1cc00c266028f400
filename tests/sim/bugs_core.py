"""Bugs in the Raft core: elections, votes, replication, commit, reads and membership."""

from typing import Final

from tests.sim.bug import Bug, bug

_RAFT: Final = "_raft.raft:Raft."
_STATE: Final = "_raft.state:RaftState."
_LOG: Final = "_raft.log:EntryLog."
_ELECTION: Final = "_raft.election:"
_REPLICATION: Final = "_raft.replication:"
_FOLLOWING: Final = "_raft.follower:"
_READS: Final = "_raft.reads:Reads."
_LEASE: Final = "_raft.leases:LeaderLease."
_PROMISES: Final = "_consensus.promise_file:PromiseFile."
_LENDER: Final = "_raft.loans:Lender."
_BORROWER: Final = "_raft.loans:Borrower."
_CHANGE: Final = "_raft.membership_change:"

ELECTION: Final[list[Bug]] = [
    bug(
        "vote-not-persisted",
        "the term is saved, the vote in it is not",
        (f"{_RAFT}take", "(self.term, self.vote,", '(self.term, "",'),
        seeds=10,
    ),
    bug(
        "term-not-persisted",
        "a newer term is saved only when there are entries to save",
        (f"{_STATE}set_vote", "self._is_saved = False", "pass"),
        seeds=10,
    ),
    bug(
        "vote-forgotten-at-restart",
        "a restarted node may vote a second time in its term",
        (f"{_STATE}__init__", '"" if is_behind else hard.vote', '""'),
        seeds=10,
    ),
    bug(
        "vote-reply-before-sync",
        "a vote is given before the disk has it",
        (f"{_ELECTION}on_vote", "raft.send_after_sync.append(answer)", "raft.send_now += [answer]"),
        seeds=10,
    ),
    bug(
        "candidate-before-sync",
        "a candidate asks for votes before its own is on disk",
        (f"{_ELECTION}campaign", "raft.send_after_sync +=", "raft.send_now +="),
        seeds=10,
    ),
    bug(
        "vote-given-twice",
        "every candidate gets the vote, even a second one in the same term",
        (f"{_ELECTION}on_vote", "is_free = ", "is_free = True or "),
        (f"{_ELECTION}on_vote", "if not raft.vote:", "if raft.is_follower:"),
        (f"{_STATE}set_vote", 'self.vote in ("", vote)', "True"),
        seeds=40,
    ),
    bug(
        "vote-counted-twice",
        "a vote that arrives twice counts as two",
        (
            f"{_ELECTION}_count",
            "raft.votes.setdefault(message.sender, message.flag)",
            "raft.votes[message.sender + len(raft.votes) * '+'] = message.flag",
        ),
        (
            f"{_ELECTION}_count_votes",
            "[raft.votes[member.nid] for member in voters if member.nid in raft.votes]",
            "[*raft.votes.values()]",
        ),
        seeds=300,
    ),
    bug(
        "vote-of-older-term-counted",
        "a vote for an earlier candidacy counts in this one",
        (
            f"{_RAFT}step",
            "elif term == self.term:",
            "elif term == self.term or kind.name == 'VOTE_REPLY':",
        ),
        seeds=300,
    ),
    bug(
        "election-without-log-comparison",
        "votes go to candidates that lack committed entries",
        (f"{_ELECTION}_is_up_to_date", "log = raft.log", "return True"),
        seeds=40,
    ),
    bug(
        "election-by-log-length",
        "the longer log wins, whatever the term of its last entry",
        (
            f"{_ELECTION}_is_up_to_date",
            "return message.log_term > log.last_term",
            "return message.index >= log.last",
        ),
    ),
    bug(
        "half-is-a-majority",
        "off by one: two of four, or one of two, decide",
        (
            f"{_ELECTION}_count_votes",
            "vote_result(granted, len(answers) - granted, len(voters))",
            "vote_result(granted, len(answers) - granted, len(voters) - 1 or 1)",
        ),
        (
            f"{_REPLICATION}advance_commit",
            "commit_index(matches)",
            "(len(matches) % 2 or matches.append(raft.log.last), commit_index(matches))[1]",
        ),
        seeds=300,
    ),
]

REPLICATION: Final[list[Bug]] = [
    bug(
        "ack-before-sync",
        "a follower acknowledges entries that its disk does not have",
        (f"{_FOLLOWING}_accept_append", "raft.send_after_sync.append(", "raft.send_now.append("),
        seeds=10,
    ),
    bug(
        "leader-counts-unsynced",
        "the leader counts itself before its own disk is done",
        (f"{_REPLICATION}advance_commit", "raft.log.stable", "raft.log.last"),
        seeds=10,
    ),
    bug(
        "commit-of-older-term-by-counting",
        "an entry of an older term is committed because a majority holds it",
        (f"{_REPLICATION}advance_commit", " and index >= raft.term_start", ""),
        seeds=40,
    ),
    bug(
        "quiet-write-never-collected",
        "a leader never asks for the result of a write that ends without a wakeup",
        ("_consensus.driver:Driver._turn", "self.disk.listen()", "pass"),
        seeds=10,
    ),
    bug(
        "leader-never-steps-down",
        "a leader that no majority answers goes on leading (no CheckQuorum)",
        (
            f"{_REPLICATION}tick",
            "if raft.ticks - _majority_contact_tick(raft) >= raft.config.election_ticks_max:",
            "if False:",
        ),
        seeds=40,
        first_seed=20,
    ),
    bug(
        "answer-of-older-term-counted",
        "an acknowledgement given to an earlier leadership counts in this one",
        (
            f"{_RAFT}step",
            "elif term == self.term:",
            "elif term == self.term or kind.name == 'APPEND_REPLY':",
        ),
        (f"{_REPLICATION}on_append_reply", "index > raft.log.last", "False"),
    ),
    bug(
        "late-append-cuts-log",
        "an append that arrives late cuts the entries behind it, acknowledged ones too",
        (
            f"{_FOLLOWING}_merge_entries",
            "if log.term(entry.index) != entry.term:",
            "if True:",
        ),
        seeds=300,
    ),
    bug(
        "committed-entries-truncated",
        "neither rule nor log hold on to what is committed",
        (
            f"{_FOLLOWING}on_append",
            "if previous < log.commit:",
            "if previous < log.first - 1:",
        ),
        (f"{_FOLLOWING}_merge_entries", "if log.term(entry.index) != entry.term:", "if True:"),
        (f"{_LOG}truncate", "check(self.commit <= last < self.last,", "check(last < self.last,"),
        (
            f"{_LOG}truncate",
            "self.last = last\n",
            "self.last = last\n    self.commit = min(self.commit, last)\n",
        ),
        (
            "_consensus.log.wal:Wal._check",
            "self._positions.last, self._state.commit",
            "self._positions.last, 0",
        ),
        ("_storage.segments:_Replay._entry", "if found.index <= min(", "if 0 > min("),
        seeds=10,
    ),
    bug(
        "append-without-previous-term",
        "entries are taken without asking whether the logs agree before them",
        (
            f"{_FOLLOWING}on_append",
            "previous > log.last or log.term(previous) != message.log_term",
            "previous > log.last",
        ),
        seeds=300,
    ),
    bug(
        "conflict-not-truncated",
        "entries of a deposed leader stay where the new one has others",
        (f"{_FOLLOWING}_merge_entries", "if log.term(entry.index) != entry.term:", "if False:"),
        seeds=300,
    ),
    bug(
        "commit-past-what-was-compared",
        "a follower commits up to its own end, beyond where the logs are known to agree",
        (
            f"{_FOLLOWING}on_append",
            "min(message.commit, last)",
            "min(message.commit, log.last)",
        ),
    ),
    bug(
        "heartbeat-commits-unheld",
        "heartbeats carry the commit index whatever the follower holds",
        (
            f"{_REPLICATION}send_heartbeat",
            "min(peer.match, raft.log.commit) if peer.state is REPLICATE else 0",
            "raft.log.commit",
        ),
        seeds=300,
    ),
    bug(
        "truncated-write-counts",
        "a disk report for entries that were cut since counts for what came in their place",
        (f"{_LOG}truncate", "job.proves = min(job.proves, last)", "pass"),
    ),
    bug(
        "whole-log-committed-at-restart",
        "a restarted node takes all it finds in its log for committed",
        (f"{_STATE}__init__", "min(hard.commit, log.last)", "log.last"),
        seeds=40,
    ),
    bug(
        "stale-snapshot-installed",
        "an older snapshot replaces a newer log",
        (
            f"{_FOLLOWING}install_snapshot",
            "not raft.is_leader and index > log.commit",
            "not raft.is_leader",
        ),
        (f"{_FOLLOWING}install_snapshot", "if log.term(index) == message.log_term:", "if False:"),
        (f"{_LOG}restart", "index > self.commit,", "True,"),
        (
            "_consensus.transport.snapshots:SnapshotReceiver._has",
            "offer.index <= self._commit()",
            "False",
        ),
        (
            "_consensus.snapshots.keeper:SnapshotKeeper._received",
            "offer.index <= self._raft.log.commit",
            "False",
        ),
    ),
    bug(
        "snapshot-drops-what-follows",
        "installing a snapshot forgets acknowledged entries behind it",
        (f"{_FOLLOWING}install_snapshot", "if log.term(index) == message.log_term:", "if False:"),
    ),
]

DELEGATION: Final[list[Bug]] = [
    bug(
        "delegated-before-sync",
        "a follower may commit entries that the leader's disk does not have",
        (f"{_REPLICATION}replicate", "min(peer.awaits, log.stable)", "peer.awaits"),
        (f"{_REPLICATION}_delegate", "= log.stable", "= log.last"),
        seeds=40,
    ),
    bug(
        "follower-counts-unsynced",
        "a follower commits delegated entries before its own disk has them",
        (f"{_FOLLOWING}commit_delegated", "raft.log.stable", "raft.log.last"),
        seeds=40,
    ),
    bug(
        "delegated-among-many",
        "a follower commits with the leader alone although they are no majority",
        (f"{_REPLICATION}_delegate", "len(raft.voting_peers) > 2 or ", ""),
        seeds=40,
    ),
    bug(
        "delegated-during-change",
        "a follower commits by itself under a membership that is not committed",
        (f"{_REPLICATION}_delegate", "max(raft.term_start, log.config_index)", "raft.term_start"),
    ),
    bug(
        "delegated-during-loan",
        "a follower commits by itself an entry that the holder of a loan lacks",
        (f"{_REPLICATION}_delegate", "raft.lender.loans or ", ""),
    ),
    bug(
        "read-behind-follower",
        "a read gets the leader's commit index although a follower has committed more",
        ("_raft.reads:_read_index", "raft.delegated", "0"),
        seeds=40,
    ),
    bug(
        "uncommitted-read-index-committed",
        "a follower commits up to a read index that the leader has not committed",
        (f"{_FOLLOWING}on_read_reply", "elif message.hint:", "elif False:"),
        seeds=52,
    ),
    bug(
        "lease-behind-delegate",
        "a leader reads by its lease although a follower has committed more",
        (f"{_LEASE}until_ms", "raft.log.commit < raft.delegated", "False"),
    ),
]

READS: Final[list[Bug]] = [
    bug(
        "read-without-quorum",
        "a leader answers reads without asking whether it still leads",
        (
            f"{_READS}confirm",
            "upto = commit_index(confirmed)",
            "upto = max(self.number, commit_index(confirmed))",
        ),
        (
            f"{_READS}begin_round",
            "if raft.voting_peers:",
            "self.confirm(raft)\n    if raft.voting_peers:",
        ),
        seeds=10,
    ),
    bug(
        "read-before-own-term",
        "a new leader hands out its commit index before it knows what its predecessors committed",
        (f"{_READS}begin_round", "raft.log.commit < raft.term_start or ", ""),
        seeds=300,
    ),
    bug(
        "read-confirmed-by-older-round",
        "any heartbeat answer confirms the newest read round",
        (
            f"{_REPLICATION}on_heartbeat_reply",
            "if peer.is_voter and message.context > peer.read_round:",
            "if peer.is_voter:",
        ),
        (
            f"{_REPLICATION}on_heartbeat_reply",
            "peer.read_round = message.context",
            "peer.read_round = raft.reads.number",
        ),
        seeds=10,
    ),
    bug(
        "pair-among-many",
        "a leader and one follower confirm a read although they are no majority",
        (f"{_READS}answer_voters", "len(raft.voting_peers) > 2 or ", ""),
        seeds=40,
    ),
    bug(
        "pair-with-learner",
        "the request of a node without a vote confirms its own read",
        (f"{_READS}answer_voters", "not peer.is_voter or ", ""),
        seeds=40,
    ),
    bug(
        "pair-before-own-term",
        "a new leader answers a follower before it knows what its predecessors committed",
        (f"{_READS}answer_voters", " or raft.log.commit < raft.term_start", ""),
        seeds=40,
    ),
    bug(
        "read-index-commits-any-entry",
        "a follower commits up to a read index although it has another entry there",
        (
            f"{_FOLLOWING}on_read_reply",
            "raft.log.term(message.index) == message.term",
            "message.index <= raft.log.last",
        ),
    ),
    bug(
        "lease-behind-follower",
        "a lease read has an earlier time than a follower's read before it",
        (f"{_READS}by_lease_now", "if clock_ms < self._unconfirmed_ms:", "if False:"),
        seeds=40,
    ),
    bug(
        "read-number-used-twice",
        "a restarted node counts its questions from 0 and takes answers to its former life",
        (f"{_READS}__init__", "self._bundle_number = first_bundle", "self._bundle_number = 0"),
    ),
]

LEASES: Final[list[Bug]] = [
    bug(
        "lease-without-quorum",
        "a leader believes in its lease whoever answers",
        (f"{_LEASE}until_ms", "commit_index(ends)", "max(commit_index(ends), 1 << 61)"),
        seeds=40,
    ),
    bug(
        "lease-from-receive-time",
        "a lease counts from when answers come, not from when the questions left",
        (
            f"{_REPLICATION}on_heartbeat_reply",
            "peer.answered_ms = message.hint",
            "peer.answered_ms = raft.steady_ms",
        ),
        seeds=600,
    ),
    bug(
        "lease-longer-than-promise",
        "a lease lasts as long as the longest election timeout",
        (
            "_raft.work:RaftConfig.lease_ms",
            "max(0, (ticks - 3) * 8)",
            "self.election_ticks_max * 10",
        ),
        seeds=10,
    ),
    bug(
        "lease-without-margin",
        "a lease leaves no room for clocks that differ",
        ("_raft.work:RaftConfig.lease_ms", "(ticks - 3) * 8", "(ticks - 3) * 10"),
    ),
    bug(
        "lease-forgotten-at-restart",
        "a restarted node votes at once and breaks what it promised before",
        (f"{_LEASE}__init__", "self.vote_hold = ", "self.vote_hold = 0 * "),
        seeds=300,
    ),
    bug(
        "lease-by-own-timeout",
        "a leader takes its own election timeout for what its followers promise",
        (f"{_LEASE}_promise_end_ms", "min(peer.lease_ms, self._lease_ms)", "self._lease_ms"),
        seeds=40,
    ),
    bug(
        "former-timeout-forgotten",
        "a node that restarts with a shorter election timeout breaks its longer promise",
        (f"{_LEASE}__init__", "config.former_promise_ticks", "0"),
    ),
    bug(
        "promise-not-written",
        "leases rest on a long election timeout that the node's next start will not know of",
        (f"{_PROMISES}__init__", "self._write(wanted_ms)", "True"),
    ),
    bug(
        "promise-lowered-at-once",
        "a shorter election timeout is recorded while leases still rest on the longer one",
        (f"{_PROMISES}lower", "self.former_ms / 1000", "0"),
    ),
    bug(
        "lease-promise-broken",
        "followers vote for whoever asks, though they hear a leader",
        (
            f"{_LEASE}forbids_vote",
            "if raft.ticks - self.contact_tick >= raft.config.election_ticks_min:",
            "if True:",
        ),
        seeds=300,
    ),
    bug(
        "sole-among-voters",
        "a leader takes itself for the only voter, and serves linearizable reads by its lease",
        (f"{_READS}by_lease_now", "not raft.voting_peers", "True"),
        seeds=40,
    ),
    bug(
        "lease-during-transfer",
        "a leader answers by lease while its successor may be elected",
        (f"{_LEASE}until_ms", "raft.transferee or ", ""),
    ),
    bug(
        "lease-before-own-term",
        "a new leader answers by lease before it knows what its predecessors committed",
        (f"{_LEASE}until_ms", " or raft.log.commit < raft.term_start", ""),
        seeds=300,
    ),
]

# Those without a number of seeds are caught by a scenario in tests/sim/scenarios/test_loans.py.
LOANS: Final[list[Bug]] = [
    bug(
        "loan-not-awaited",
        "a leader commits entries that a holder has not received",
        (f"{_LENDER}limit_commit", "min(index, loan.peer.match)", "index"),
    ),
    bug(
        "loan-with-open-entries",
        "a holder reads although an entry that it has acknowledged may be committed",
        (f"{_BORROWER}covers_commit", " == raft.log.last", ""),
        seeds=40,
    ),
    bug(
        "loan-below-floor",
        "a holder reads before it has the entries that were committed ahead of its loan",
        (f"{_BORROWER}covers_commit", "self._floor <= ", ""),
    ),
    bug(
        "loan-without-margin",
        "a loan leaves no room for clocks that differ",
        ("_raft.loans:_held_ms", " * 2 // 3", ""),
    ),
    bug(
        "loan-outlasts-lease",
        "a loan runs on after the lease that it is part of",
        (
            f"{_READS}lend",
            "lend(raft, until_ms,",
            "lend(raft, until_ms + raft.config.lease_ms,",
        ),
        seeds=40,
    ),
    bug(
        "loan-after-return",
        "a holder accepts a loan that was under way when it returned its loans",
        (f"{_BORROWER}give_back", "self._id += 1", "pass"),
    ),
    bug(
        "loan-during-transfer",
        "a successor is prompted while a follower still reads under a loan",
        ("_raft.transfer:prompt_successor", "if raft.lender.loans:", "if False:"),
    ),
    bug(
        "loan-across-change",
        "a membership change is committed while loans rest on the old majority",
        (f"{_LENDER}limit_commit", "min(index, raft.log.config_index - 1)", "index"),
        ("_raft.loans:_must_recall", " or raft.log.config_index > raft.log.commit", ""),
    ),
    bug(
        "lender-votes",
        "a leader that has stepped down votes while its loans run",
        (f"{_STATE}become_follower", "self.lease.hold_vote(self)", "pass"),
    ),
    bug(
        "lender-alone-at-once",
        "a leader that restarts during its change to a single voter elects itself at once",
        (f"{_ELECTION}_is_alone", " and len(raft.committed_membership.voters) <= 1", ""),
    ),
    bug(
        "read-past-horizon",
        "a read sees a key expire that a holder still shows",
        (f"{_LENDER}limit_time", "min(clock_ms, loan.horizon_ms)", "clock_ms"),
    ),
    bug(
        "loan-ignores-deadlines",
        "a holder reads at the time of its loan although a key is about to expire",
        ("_server.replica.turn:Turn.lease", "if horizon_ms and not", "if False and not"),
    ),
    bug(
        "loan-to-observer",
        "writes wait for a node without a vote",
        (f"{_LENDER}_is_eligible", "peer.is_voter and ", ""),
    ),
    bug(
        "loan-to-laggard",
        "a holder that acknowledges nothing keeps its loan, and so stops all writes",
        (f"{_LENDER}_is_eligible", " and peer.match >= self._due", ""),
    ),
]

MEMBERSHIP: Final[list[Bug]] = [
    bug(
        "two-changes-at-once",
        "a membership change begins while another one is under way",
        (f"{_CHANGE}propose", "if raft.log.config_index > raft.log.commit:", "if False:"),
        seeds=300,
    ),
    bug(
        "change-before-own-term",
        "a new leader changes the membership before it has committed anything (2015 erratum)",
        (f"{_CHANGE}propose", "if raft.log.commit < raft.term_start:", "if False:"),
        (f"{_CHANGE}propose", "if raft.log.config_index > raft.log.commit:", "if False:"),
        seeds=300,
    ),
    bug(
        "removed-leader-counts-itself",
        "a leader that removes itself still counts its own disk",
        (f"{_REPLICATION}advance_commit", "if raft.is_voter:", "if True:"),
    ),
    bug(
        "demoted-voter-counted",
        "a voter that lost its vote still counts in majorities",
        (
            f"{_REPLICATION}update_peers",
            "peer.is_voter = member.is_voter",
            "peer.is_voter = peer.is_voter or member.is_voter",
        ),
        seeds=600,
    ),
    bug(
        "learner-counted-as-voter",
        "learners count in majorities",
        (f"{_REPLICATION}update_peers", "peer.is_voter = member.is_voter", "peer.is_voter = True"),
        seeds=300,
    ),
    bug(
        "observer-gets-a-vote",
        "a member that is to have no vote gets one when it has caught up",
        (f"{_CHANGE}tick", "member.role == LEARNER", "not member.is_voter"),
        seeds=56,
    ),
    bug(
        "replaced-while-thin",
        "a silent member is removed though those who are left could lose nobody",
        ("_raft.replacement:due", "answering > left // 2 + 1", "answering > left // 2"),
        ("_raft.replacement:due", "left >= VOTERS_MIN", "left > 0"),
        seeds=300,
    ),
    bug(
        "truncated-membership-stays",
        "a membership stays in force after its entry was cut from the log",
        (f"{_LOG}truncate", "self.configs.pop()", "break"),
    ),
    bug(
        "membership-when-committed",
        "a membership counts on commit instead of as soon as it is in the log",
        (f"{_STATE}adopt_membership", "self.log.membership", "self.log.committed_membership()"),
        seeds=10,
    ),
    bug(
        "removal-believed-before-commit",
        "a node stops for good when it sees its removal, which may yet be cut from the log",
        ("_raft.removal:notice_own_removal", "committed_membership()", "membership"),
        seeds=300,
    ),
    bug(
        "rejoined-votes-at-once",
        "a node that lost its disk stays a voter, though it forgot its votes",
        (
            "_raft.membership:Membership.with_rejoined",
            "Member(nid, addr, incarnation, role)",
            "Member(nid, addr, incarnation, VOTER)",
        ),
        ("_raft.membership:Membership.check_follows", "<= 1", "<= 2"),
        seeds=300,
    ),
    bug(
        "older-files-believed",
        "a node counts though its files were put back and have forgotten what it promised",
        (
            "_consensus.membership.rollback_detector:RollbackDetector.judge",
            "elif start_info.before < seen.start",
            "elif False",
        ),
        seeds=300,
    ),
]

LONG_MESSAGES: Final[list[Bug]] = [
    bug(
        "leaving-bytes-unheard",
        "a leader whose long message leaves steps down, since no heartbeat is answered behind it",
        (
            "_consensus.transport.large_messages:Transfers.tick",
            "if was_queued >=",
            "if False and was_queued >=",
        ),
        seeds=300,
    ),
    bug(
        "coming-bytes-unheard",
        "a follower calls for an election in the middle of its leader's message",
        (f"{_REPLICATION}on_partial_message", "raft.election_elapsed = 0", "pass"),
        seeds=199,
    ),
    bug(
        "bytes-renew-lease",
        "bytes that leave for a peer count as its answer to a heartbeat",
        (
            f"{_REPLICATION}on_partial_message",
            "peer.contact_tick = raft.ticks",
            "peer.contact_tick, peer.answered_ms = raft.ticks, raft.steady_ms",
        ),
        seeds=300,
    ),
]

CORE: Final[list[Bug]] = [
    *ELECTION, *REPLICATION, *DELEGATION, *READS, *LEASES, *LOANS, *MEMBERSHIP, *LONG_MESSAGES,
]  # fmt: skip
