"""Decides from the other nodes' digests whether this node still has the majority's data.

There is no I/O or clock here, and every node decides for itself. Each voter agrees with us,
differs, or has not been heard. We are outvoted once the voters that do not differ are no longer
a majority: either a majority has other data, or there is no majority for any data.

Reports can be late, early, repeated or lost. A bounded number of digests for entries that we have
not applied yet wait here, and those too old to compare are ignored. A difference is remembered
until a repair, until the other node leaves, or until our sums agree from the same starting index.

A *sum* adds up a node's digests since some index (`running_digest`), so equal sums vouch for all
the digested entries in between. A single digest can only prove a difference.
"""

from collections.abc import Iterable, Sequence
from typing import Any, Final, NamedTuple

from msgspec import DecodeError, Struct, msgpack, structs

from pyraft_fast._base.serialization import Unsigned, convert
from pyraft_fast._ipc.notes import REPORT_PREFIX, NoteKind, kind_of
from pyraft_fast._native._entry import packb, unpackb
from pyraft_fast._native._queues import Numbers
from pyraft_fast._native._quorum import commit_index
from pyraft_fast._server.digests.running_digest import (
    ALL,
    ENTRIES_MAX,
    MODES,
    OFF,
    WORD,
    RunningDigest,
    Sum,
)
from pyraft_fast.errors import ProtocolError

PAIRS_MAX: Final = 512  # digests per message
WAITING_MAX: Final = 64  # reports that we keep from a node that is ahead of us
NEVER: Final = (1 << 63) - 1  # larger than any index


class DigestReport(Struct, frozen=True):
    """A node's applied index, its sums at that index, and its latest digests."""

    mode: str
    index: int
    sampled: Sum  # over every 16th entry and all outcomes
    every: Sum | None  # over all entries; only in mode `all`
    pairs: list[tuple[int, int]]  # (index, digest) of the sampled entries since the last report
    excluded: Sequence[str] = ()  # the members that must not count it as a confirmation
    # If not 0, the sender asks for our sums at `index`, and at each handler's entry up to this one.
    until: int = 0


class DigestRequest(NamedTuple):
    """A request for the digests of a range of entries, or of one entry and its commands."""

    low: int
    high: int


class DigestReply(NamedTuple):
    """The answer to a `DigestRequest`, as far as the node still has those digests.

    `pairs` holds (index, digest). `commands` is empty unless the request was for a single entry.
    """

    low: int
    high: int
    pairs: list[tuple[int, int]]
    commands: list[int]


_BODY: Final = tuple[Unsigned, Unsigned, list[Unsigned], list[Unsigned]]  # of a report or an answer

_REPORT: Final = [*NoteKind.DIGEST_REPORT]
# Reports are by far the most frequent notes, so they are decoded and checked in one step.
_decode_report: Final = msgpack.Decoder(
    tuple[int, int, Unsigned, Unsigned, list[Unsigned], list[Unsigned], tuple[str, ...], Unsigned]
).decode
_WHAT: Final = "a note about digests"


def encode(note: DigestReport | DigestRequest | DigestReply) -> bytes:
    """Encode a note in msgpack."""
    if isinstance(note, DigestRequest):
        return packb([*NoteKind.DIGEST_REQUEST, note.low, note.high])
    flat = [word for pair in note.pairs for word in pair]  # index, digest, index, ...
    if isinstance(note, DigestReply):
        return packb([*NoteKind.DIGEST_REPLY, note.low, note.high, flat, note.commands])
    mode, sums = MODES.index(note.mode), [*note.sampled, *(note.every or ())]
    return packb([*_REPORT, mode, note.index, sums, flat, [*note.excluded], note.until])


def decode(data: bytes) -> DigestReport | DigestRequest | DigestReply:
    """Decode another node's note. Raises ProtocolError."""
    try:
        if data.startswith(REPORT_PREFIX):
            _, _, mode, index, sums, flat, excluded, until = _decode_report(data)
            return _report(mode, index, sums, flat, excluded, until)
        return _decode_other(kind_of(data), unpackb(data))
    except (ValueError, IndexError, DecodeError) as error:
        raise ProtocolError(f"{_WHAT} is malformed: {error}") from error


def _report(
    mode: int, index: int, sums: list[int], flat: list[int], excluded: Sequence[str], until: int
) -> DigestReport:
    every = (sums[2], sums[3]) if len(sums) == 4 else None
    pairs = _pairs(flat) if flat else []
    return DigestReport(MODES[mode], index, (sums[0], sums[1]), every, pairs, excluded, until)


def _decode_other(kind: NoteKind | None, fields: Any) -> DigestReport | DigestRequest | DigestReply:
    if kind is NoteKind.DIGEST_REQUEST:
        return DigestRequest(*convert(fields[2:4], tuple[Unsigned, Unsigned], _WHAT))
    if kind is NoteKind.DIGEST_REPORT:  # of another release, with fewer or more fields
        mode, index, sums, flat = convert(fields[2:6], _BODY, _WHAT)
        return _report(mode, index, sums, flat, (), 0)
    if kind is NoteKind.DIGEST_REPLY:
        low, high, flat, commands = convert(fields[2:6], _BODY, _WHAT)
        return DigestReply(low, high, _pairs(flat), commands)
    raise ProtocolError(f"{_WHAT} has an unknown kind")


def _pairs(words: list[int]) -> list[tuple[int, int]]:
    return list(zip(words[::2], words[1::2], strict=True))


class PeerDigests:
    """The result of comparing digests with one other node."""

    def __init__(self) -> None:
        self.mode = ""  # empty until its first report
        self.agreed = 0  # the newest index at which its data were this node's
        # Like `agreed`, by the reports that do not exclude us. The second number is the greater,
        # the sooner that report came.
        self.vouched = (0, 0)
        self.differs = 0  # the first index at which they were known not to be; 0: never
        self.early: dict[int, int] = {}  # digests of entries that are not applied here yet
        self.waiting: list[DigestReport] = []  # reports whose sums are for such entries
        # The offsets that `same_sums` expects, by (is over all entries, our start, their start).
        self.bases: dict[tuple[bool, int, int], int] = {}

    def same_sums(self, mine: Sum, theirs: Sum, every: bool) -> tuple[bool, bool]:
        """Return whether two sums at one index agree, and whether they cover the same entries.

        `every` says that these are the sums over all entries, rather than the sampled ones.

        A node that loads a snapshot without sums starts counting there. If ours began at entry 0
        and theirs at entry 500, the totals differ by the digests of the first 500 entries. We note
        that offset at the first comparison, and the sums agree for as long as it stays the same.
        """
        (since, total), (their_since, their_total) = mine, theirs
        apart = (total - their_total) & WORD
        if since == their_since:
            return apart == 0, True

        # Each new starting index adds an offset, so bound their number.
        if len(self.bases) > WAITING_MAX:
            self.bases.clear()
        base = self.bases.setdefault((every, since, their_since), apart)
        return base == apart, False

    def differ(self, index: int) -> None:
        """Record a difference at `index`, unless an earlier one is known."""
        self.differs = min(self.differs or index, index)


class DigestComparer:
    """Compares this node's digests with those of the others. One thread."""

    def __init__(self, nid: str, running_digest: RunningDigest) -> None:
        self._nid = nid
        self._running_digest = running_digest
        self._peers: dict[str, PeerDigests] = {}
        self._incarnations: dict[str, int] = {}
        self.voters: list[str] = []
        self._floor = 0  # earlier entries are not compared any more
        self._settled = 0  # see `settled`; as it was when the voters last changed
        self._agreements = 0  # counts the reports that have agreed
        self.modes = [running_digest.mode]  # of this node and those that have reported
        self.waits = False  # we hold reports about entries not yet applied here
        # Some node holds back replies until the others have reported every entry.
        self.is_asked_for_all = running_digest.mode == ALL

    def members(self, members: Iterable[tuple[str, int, bool]]) -> None:
        """Set the members, this node included, as (node id, incarnation, whether it votes).

        We forget a node that has left, or has returned with new files and so a new incarnation.
        """
        now = list(members)
        if self.voters:
            self._settled = self.settled()
        self.voters = [nid for nid, _, votes in now if votes]
        incarnations = {nid: incarnation for nid, incarnation, _ in now if nid != self._nid}
        for nid in list(self._peers):
            if self._incarnations.get(nid) != incarnations.get(nid):
                del self._peers[nid]
        self._incarnations = incarnations
        self._update_flags()

    def forget(self) -> None:
        """Drop all differences, and ignore reports about the entries before the current one."""
        self._floor = self._running_digest.index
        self._settled = 0
        for peer in self._peers.values():
            peer.differs = 0
            peer.bases.clear()

    def _update_flags(self) -> None:
        """Recompute the flags, which are read too often to be properties."""
        modes = self.modes = [self._running_digest.mode]
        self.waits = False
        for peer in self._peers.values():
            modes.append(peer.mode)
            if peer.early or peer.waiting:
                self.waits = True
        self.is_asked_for_all = ALL in modes

    def others(self) -> list[str]:
        """The other members."""
        return [*self._incarnations]

    @property
    def alone(self) -> bool:
        """Whether there is nobody to compare with."""
        return not self._incarnations

    def receive(self, nid: str, report: DigestReport) -> None:
        """Process a member's report. It is ignored if we are in mode `off`, where `every` is 0."""
        if nid not in self._incarnations or not self._running_digest.every:
            return
        peer = self._peers.get(nid)
        if peer is None:
            peer = self._peers[nid] = PeerDigests()
        peer.mode = report.mode
        if report.mode == OFF:
            # A node whose digests are only paused excludes us. It may be replaying an old part of
            # the log, so its mode says nothing about the entries that we have yet to confirm.
            if self._nid in report.excluded:
                peer.mode = ""
            self._update_flags()
            return

        # The other node may be ahead of us. `applied` compares that part when we get there.
        for index, digest in report.pairs[-PAIRS_MAX:]:
            if index > self._running_digest.index:
                if len(peer.early) < ENTRIES_MAX:
                    peer.early[index] = digest
            else:
                self._compare(peer, index, digest)
        if report.index <= self._running_digest.index:
            self._compare_sums(peer, report)
        elif len(peer.waiting) < WAITING_MAX:
            peer.waiting.append(structs.replace(report, pairs=[]))
        self._update_flags()

    def applied(self) -> None:
        """Compare newly applied entries with the reports that arrived early."""
        index = self._running_digest.index
        for peer in self._peers.values():
            while peer.early and (at := next(iter(peer.early))) <= index:
                self._compare(peer, at, peer.early.pop(at))
            if peer.waiting:
                due = [report for report in peer.waiting if report.index <= index]
                peer.waiting = [report for report in peer.waiting if report.index > index]
                for report in due:
                    self._compare_sums(peer, report)
        self._update_flags()

    def _compare(self, peer: PeerDigests, index: int, digest: int) -> None:
        mine = self._running_digest.digest_of(index)
        if mine is not None and mine != digest and index >= self._floor:
            peer.differ(index)

    def _compare_sums(self, peer: PeerDigests, report: DigestReport) -> None:
        """Compare a report's sums with ours at its index, and update `peer`."""
        mine = self._running_digest.sums_at(report.index)
        if mine is None or report.index < self._floor:
            return

        sampled, every = mine
        if every is not None and report.every is not None:
            same, whole = peer.same_sums(every, report.every, True)
        else:
            same, whole = peer.same_sums(sampled, report.sampled, False)

        # Only sums with the same start (`whole`) can clear a known difference. With different
        # starts, it may be hidden in their offset.
        if not same:
            peer.differ(report.index)
        elif whole or not peer.differs:
            peer.agreed = max(peer.agreed, report.index)
            if report.index > peer.vouched[0] and self._nid not in report.excluded:
                self._agreements += 1
                peer.vouched = report.index, -self._agreements
            if whole and report.index > peer.differs:
                peer.differs = 0

    # Conclusions

    def outvoted_by(self) -> list[str]:
        """Return the voters that have outvoted this node, or [] if it may still have a majority.

        Of three voters, both others must differ from us. They need not agree with each other.
        """
        others = sorted(nid for nid in self.differing() if nid in self.voters)
        return others if len(self.voters) - len(others) <= len(self.voters) // 2 else []

    def is_undecided(self) -> bool:
        """Whether a voter differs from us, and no majority is known to be on our side."""
        differs = [peer.differs for nid, peer in self.differing().items() if nid in self.voters]
        return bool(differs) and (self.agreed() < max(differs) or bool(self.outvoted_by()))

    def differing(self) -> dict[str, PeerDigests]:
        """The nodes whose data are known to differ from ours."""
        return {nid: peer for nid, peer in self._peers.copy().items() if peer.differs}

    def agreeing(self, index: int) -> list[str]:
        """The nodes that are known to have had our data at this entry, including this node."""
        peers = self._peers.items()
        others = [nid for nid, peer in peers if peer.agreed >= index and not peer.differs]
        return [self._nid, *others]

    def agreed(self) -> int:
        """The highest index up to which a majority is known to have this node's data.

        It is computed like Raft's commit index. A node in mode `off` sends no digests, so waiting
        for it would never end. It counts as agreeing up to NEVER. So do all, while ours is `off`.
        """
        if not self.voters or self._running_digest.mode == OFF:
            return self._running_digest.index
        indexes = Numbers()
        for nid in self.voters:
            indexes.append(self._agreed_of(nid))
        return commit_index(indexes)

    def confirmed(self) -> int:
        """Like `agreed`, by only those reports that vouch for the data to this node."""
        applied = self._running_digest.index
        if self._running_digest.mode == OFF:
            return applied
        indexes = Numbers()
        for nid in self.voters:
            peer = self._peers.get(nid)
            if peer is None:
                indexes.append(applied if nid == self._nid else 0)
            else:
                indexes.append(applied if peer.mode == OFF else peer.vouched[0])
        return commit_index(indexes) if self.voters else applied

    def settled(self) -> int:
        """The newest entry at which these or earlier voters had a majority for our data, or 0.

        Agreements from before `forget` do not count, since our data may have been replaced.
        """
        index = max(self._settled, min(self.agreed(), self._running_digest.index))
        return index if index >= self._floor else 0

    def quickest_voters(self) -> list[str]:
        """Just enough other voters for a majority: those that were first to confirm the most."""
        peers, others = self._peers, [nid for nid in self.voters if nid != self._nid]
        others.sort(key=lambda nid: peers[nid].vouched if nid in peers else (0, 0), reverse=True)
        return others[: len(self.voters) // 2 + (self._nid not in self.voters)]

    def awaited_voters(self, index: int) -> list[str]:
        """The other voters that have neither confirmed this entry, nor are known to differ."""
        others = [nid for nid in self.voters if nid != self._nid]
        peers = {nid: self._peers.get(nid) or PeerDigests() for nid in others}
        return sorted(
            nid
            for nid, peer in peers.items()
            if peer.mode != OFF and not peer.differs and peer.vouched[0] < index
        )

    def agreed_by_all(self) -> int:
        """The highest index up to which every voter is known to have this node's data."""
        return min(
            (self._agreed_of(nid) for nid in self.voters), default=self._running_digest.index
        )

    def _agreed_of(self, nid: str) -> int:
        if nid == self._nid:
            return self._running_digest.index
        peer = self._peers.get(nid)
        if peer is None:
            return 0
        return NEVER if peer.mode == OFF else peer.agreed

    def report(self, excluded: Sequence[str] = ()) -> DigestReport:
        """Build this node's report, and mark its new digests as reported."""
        running_digest = self._running_digest
        pairs = running_digest.take_fresh(PAIRS_MAX)
        return DigestReport(
            running_digest.mode,
            running_digest.index,
            running_digest.sampled,
            running_digest.all,
            pairs,
            excluded,
        )


def first_difference(mine: list[tuple[int, int]], theirs: list[tuple[int, int]]) -> int:
    """The first index that both know with different digests; 0 when there is none."""
    known = dict(mine)
    return next((index for index, digest in theirs if known.get(index, digest) != digest), 0)
