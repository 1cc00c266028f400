"""How a node without files joins a cluster, or creates one with the nodes on its list.

The risk is ending up with two clusters instead of one. So silence is never a reason to create a
cluster: a node keeps probing until every listed node has answered. If any of them belongs to a
cluster, the node joins it. If all are new and report the same list, the one with the smallest id
creates the cluster. The others see that in its next answer, and join.

A host name may resolve to several nodes, with more about to appear. The list then does not say how
many there will be, so the user has to (`expect`).

Nodes that were given a backup are preferred as founders, and must all have the same backup. It is
used only for a new cluster. A node that finds an existing cluster gets its data from there. So
nodes without a backup found no cluster while they are probed by an unlisted node that has one.

A node that `restore` has prepared joins only a cluster that it has helped to found on the same
backup, as when `restore` was run on all nodes. Otherwise a copy could run on production, even if
both come from one file. Members vouch for that until they restart. `-l` promises less, because it
may stay in a command line: a member that has lost its disk must get back in, even if the flag names
last night's backup. For the same reason, a restored node's backup wins over one from `-l`.

`decide` is the rule as a pure function. `Joiner` does the probing and acts on the decision.
"""

import asyncio
import logging
import random
from collections.abc import Awaitable, Callable, Mapping, Sequence
from typing import Annotated, Final, NamedTuple

from msgspec import Meta, Struct, structs

from pyraft_fast._base.limits import MEMBERS_MAX
from pyraft_fast._base.serialization import Unsigned, convert
from pyraft_fast._config.address import Address
from pyraft_fast._config.settings import Settings
from pyraft_fast._consensus.throttled_log import ThrottledLog
from pyraft_fast._consensus.transport.dialer import Unanswered, Unreachable, ask, ask_any, look_up
from pyraft_fast._consensus.transport.frames import Incarnation, JoinArgs, Name
from pyraft_fast._consensus.transport.handshake import Authenticator
from pyraft_fast._consensus.transport.identity import Identity
from pyraft_fast.errors import (
    ClusterDown,
    ProtocolError,
    RaftException,
    StartError,
    TryAgain,
)

PROBE_SECONDS_MAX: Final = 2.0
JOIN_SECONDS_MAX: Final = 5.0
ROUND_SECONDS: Final = 0.2  # between rounds of probes, with jitter
LOADER_SECONDS: Final = 2 * PROBE_SECONDS_MAX  # for which a probe by a node with a backup counts
WARN_AGAIN_SECONDS: Final = 10.0  # before the same log line is repeated
REDIRECTS_MAX: Final = 5
WHYS_MAX: Final = 3  # connection errors shown in one log line


type FindRefusal = Callable[[], Awaitable[StartError | None]]


class Probe(Struct, frozen=True):
    """The arguments of a probe. `loader` is the caller's address, if it has a backup to load.

    A caller that is a cluster of one gives its `addr` and `cluster`; see `other_clusters`.
    """

    loader: Name = ""
    addr: Name = ""
    cluster: Unsigned = 0


class ProbeReply(Struct, frozen=True):
    """A node's answer to a probe.

    - `listing`: the ids on its list, empty until all of them have answered it. A member names the
      nodes with which it has seen its cluster founded on a backup, if any.
    - `loads`: it has a backup to load.
    - `backup`: identifies that backup by its contents. A member names the one on which it has seen
      its cluster founded, if any.
    - `names`: the listed host names under which it has found other nodes.
    - `observes`: it will not be a voter.
    - `is_restored`: its backup comes from `restore`, and not from `-l`.
    """

    nid: Name
    addr: Name
    incarnation: Incarnation
    cluster: Unsigned
    loads: bool
    removed: bool
    listing: Annotated[tuple[str, ...], Meta(max_length=256)]
    leader_addr: Name
    backup: Name = ""
    names: Annotated[tuple[str, ...], Meta(max_length=256)] = ()
    observes: bool = False
    is_restored: bool = False

    def value(self) -> dict[str, object]:
        """The fields as they are sent."""
        return structs.asdict(self)


def read_answer(value: dict[str, object]) -> ProbeReply:
    """Parse an Answer from a received map. Raises ProtocolError."""
    return convert(value, ProbeReply, "an answer to a probe")


class Join(NamedTuple):
    """Join the cluster these addresses (leader first, if known) belong to."""

    cluster: int
    addresses: tuple[str, ...]


class Bootstrap(NamedTuple):
    """Create the cluster, for this many voters."""

    voters: int


class ProbeDelay(NamedTuple):
    """Probe again later because of `reason`. `is_wrong` means that an operator must step in."""

    reason: str
    is_wrong: bool = False


def listing_of(me: ProbeReply, answers: Mapping[str, ProbeReply | None]) -> tuple[str, ...]:
    """The ids on this node's list, including its own, or nothing while any is unknown.

    Observers are left out, since they play no part in creating the cluster.
    """
    if not answers or None in answers.values():
        return ()
    voting = (a.nid for a in answers.values() if a is not None and not a.observes)
    return tuple(sorted({me.nid, *voting}))


def decide(
    me: ProbeReply,
    answers: Mapping[str, ProbeReply | None],
    given: Mapping[str, str],
    expect: int = 0,
    groups: Sequence[str] = (),
) -> Join | Bootstrap | ProbeDelay:
    """Decide what to do after a round of probes.

    `answers` maps each listed address to its answer or None, and may include this node. `given`
    maps addresses to the ids that the list specifies. `groups` are the listed names behind which
    more nodes may appear. `expect` is the minimum number of founders, or 0 if not specified.
    """
    others = [a for a in answers.values() if a is not None and not _is_same(me, a)]
    wrong = _contradiction(me, answers, given)
    if wrong:
        return ProbeDelay(wrong, True)

    settled = [a for a in others if a.cluster]
    clusters = {a.cluster for a in settled}
    if len(clusters) > 1:
        names = ", ".join(f"{a.nid} in {a.cluster:016x}" for a in settled)
        return ProbeDelay(f"the listed nodes belong to different clusters: {names}", True)
    alive = [a for a in settled if not a.removed]
    if alive:
        leaders = [a.leader_addr for a in alive if a.leader_addr]
        addresses = tuple(dict.fromkeys([*leaders, *(a.addr for a in alive)]))
        return Join(clusters.pop(), addresses)
    if settled:
        reason = f"node {settled[0].nid} was removed from its cluster; empty its folder first"
        return ProbeDelay(reason, True)

    # No node that has answered belongs to a cluster.
    if me.observes:
        return ProbeDelay("this node will have no vote, so the others must create the cluster")
    others = [a for a in others if not a.observes]
    if groups and not expect:
        return ProbeDelay(
            f"{groups[0]} may resolve to more nodes than have started; give each node the number "
            "of founding nodes, as in --expect 3",
            True,
        )
    return _may_found(me, others, answers, expect)


def _may_found(
    me: ProbeReply,
    others: Sequence[ProbeReply],
    answers: Mapping[str, ProbeReply | None],
    expect: int,
) -> Bootstrap | ProbeDelay:
    silent = [address for address, answer in answers.items() if answer is None]
    if silent:
        return ProbeDelay(f"no answer yet from {', '.join(silent)}")
    mine = listing_of(me, answers)
    if not mine:
        return ProbeDelay("the member list does not resolve to any address yet")
    if len(mine) < expect:
        return ProbeDelay(f"{len(mine)} of {expect} nodes are up: {', '.join(mine)}")

    # Nodes agree on the smallest id only if their lists are equal. If node 1 listed {1, 2} and
    # node 2 listed {2, 3}, each would found a cluster.
    for other in others:
        if other.listing != mine:
            theirs = ", ".join(other.listing) or "not complete yet"
            reason = f"node {other.nid}'s list ({theirs}) is not ours ({', '.join(mine)})"
            return ProbeDelay(reason, bool(other.listing) and not expect)

    loading = [a for a in (me, *others) if a.loads]
    # With equal backups we choose the founder as release 0.12 does, or two nodes might found.
    if len(_backups_of(loading)) > 1:
        loading = [a for a in loading if a.is_restored] or loading
    if len(backups := _backups_of(loading)) > 1:
        shown = "; ".join(f"node {nid}: {backup}" for backup, nid in sorted(backups.items()))
        how = "to `restore`" if loading[0].is_restored else "with -l"
        reason = f"different files were given {how} ({shown}); give all nodes the same, or one"
        return ProbeDelay(reason, True)

    founder = min(loading or [me, *others], key=lambda a: a.nid)
    if founder.nid != me.nid:
        return ProbeDelay(f"node {founder.nid} will found the cluster")
    return Bootstrap(len(mine))


def _backups_of(nodes: Sequence[ProbeReply]) -> dict[str, str]:
    """The different backups of these nodes, each with the id of a node that has it."""
    return {node.backup: node.nid for node in nodes if node.backup}


def _is_same(me: ProbeReply, other: ProbeReply) -> bool:
    return me.nid == other.nid and me.incarnation == other.incarnation


def _contradiction(
    me: ProbeReply, answers: Mapping[str, ProbeReply | None], given: Mapping[str, str]
) -> str:
    seen: dict[str, ProbeReply] = {}
    for address, answer in answers.items():
        if answer is None:
            continue
        if given.get(address, answer.nid) != answer.nid:
            return f"{address} is listed as node {given[address]}, but is node {answer.nid}"
        if answer.nid == me.nid and not _is_same(me, answer) and answer.cluster == 0:
            return f"{answer.addr} calls itself {answer.nid} too; ids must differ"
        earlier = seen.setdefault(answer.nid, answer)
        if earlier.incarnation != answer.incarnation:
            return f"{earlier.addr} and {answer.addr} are both called {answer.nid}"
    return ""


class Joiner:
    """Probes the listed nodes repeatedly until this node has a cluster."""

    def __init__(
        self,
        me: Identity,
        settings: Settings,
        rng: random.Random,
        log: Callable[[int, str], None],
        look_up: Callable[[str], Awaitable[list[Address]]] = look_up,
        auth: Authenticator | None = None,
    ) -> None:
        backup = settings.backup
        self._me = ProbeReply(
            me.nid,
            me.addr,
            me.incarnation,
            0,
            bool(backup),
            False,
            (),
            "",
            backup,
            observes=settings.observer,
        )

        self._ensemble = settings.others
        self._expect = settings.expect or 0
        self._settings = settings
        self._rng = rng
        self._throttled_log = ThrottledLog(log, WARN_AGAIN_SECONDS)
        self._look_up = look_up
        self._auth = auth

        self._silent: dict[str, str] = {}  # why each silent address did not answer
        self._names: set[str] = set()  # listed names under which other nodes were found
        self._groups: set[str] = set()  # listed names behind which more nodes may appear
        self._loader, self._loader_until = "", 0.0  # the last node with a backup to probe this one
        self.is_backup_shared = False  # another new node was started with the same backup
        # The nodes that have founded the cluster on this node's backup, if this is one of them.
        self.founders: tuple[str, ...] = ()

    def answer(self) -> ProbeReply:
        """This node's answer to probes while it is still looking."""
        return self._me

    def probed(self, probe: Probe) -> None:
        """Take note of a caller that has a backup."""
        if probe.loader:
            self._loader = probe.loader
            self._loader_until = asyncio.get_running_loop().time() + LOADER_SECONDS

    def invite(self, address: str) -> None:
        """Also probe `address`, where a cluster member has invited this node."""
        entry = ("", address)
        if entry not in self._ensemble and len(self._ensemble) < MEMBERS_MAX:
            self._ensemble.append(entry)

    async def run(
        self, find_refusal: FindRefusal | None = None, is_restored: bool = False
    ) -> Join | Bootstrap:
        """Return Join once a cluster has accepted this node, or Found if it should create one.

        Raises StartError if a cluster refuses it permanently. Once all listed nodes turn out to be
        new, `find_refusal` is asked whether this one may take part in creating a cluster, and its
        error is raised. The node keeps its list to itself until then, so that they cannot create
        one either.

        If the node `is_restored`, a cluster that was founded without it raises StartError too.
        """
        self._me = structs.replace(self._me, is_restored=is_restored)
        while True:
            answers, given = await self._ask_all()
            groups = sorted(self._groups)
            listing = listing_of(self._me, answers)
            is_counted = bool(self._expect or not groups) and len(listing) >= self._expect
            if find_refusal is not None:
                if not (is_counted and listing) or any(a and a.cluster for a in answers.values()):
                    is_counted = False
                elif refusal := await find_refusal():
                    raise refusal
                else:
                    find_refusal = None

            # The others cannot found a cluster until we show them our list.
            delay = self._unlisted_loader(answers) if is_counted and listing else None
            names, shown = tuple(sorted(self._names)), listing if is_counted and not delay else ()
            self._me = structs.replace(self._me, listing=shown, names=names)
            self._compare_backups(answers)

            verdict = delay or decide(self._me, answers, given, self._expect, groups)
            if isinstance(verdict, Bootstrap):
                # Unlike `listing`, this includes observers, which may have been restored too.
                self.founders = tuple(sorted({*listing, *(a.nid for a in answers.values() if a)}))
                return verdict
            if isinstance(verdict, Join) and is_restored and not self.founders:
                if None not in answers.values():
                    raise StartError(_why_not_joined(verdict))
                # The silent node may be the founder, and the only one that knows the backup.
                verdict = ProbeDelay(_why_not_joined(verdict), True)
            if isinstance(verdict, Join):
                reason = await request_to_join(verdict, self._me, self._settings, self._auth)
                if not reason:
                    return verdict
                verdict = ProbeDelay(reason)

            level = logging.WARNING if verdict.is_wrong else logging.INFO
            why = self._why([at for at, a in answers.items() if a is None])
            self._throttled_log.log(
                level, f"looking for the cluster: {verdict.reason}{why}", verdict.reason
            )
            await asyncio.sleep(ROUND_SECONDS * self._rng.uniform(0.5, 1.5))

    async def _ask_all(self) -> tuple[dict[str, ProbeReply | None], dict[str, str]]:
        entries = list(self._ensemble)  # an invitation may come meanwhile
        self._silent.clear()
        rounds = await asyncio.gather(*(self._ask_entry(*entry) for entry in entries))
        answers: dict[str, ProbeReply | None] = {}
        given: dict[str, str] = {}
        for (nid, _), replies in zip(entries, rounds, strict=True):
            answers.update(replies)
            if nid:
                given.update(dict.fromkeys(replies, nid))
        return answers, given

    async def _ask_entry(self, nid: str, text: str) -> dict[str, ProbeReply | None]:
        if nid == self._me.nid or text == self._me.addr:
            return {text: self._me}

        try:
            addresses = await self._look_up(text)
        except Unreachable as error:
            self._silent[text] = str(error)
            return {text: None}
        replies = await asyncio.gather(*(self._probe(address, text) for address in addresses))
        if nid:  # an entry with an id is one node, however many addresses it has
            return {text: next((answer for answer in replies if answer is not None), None)}

        # A machine may have both an IPv4 and an IPv6 address, and listen on only one.
        families = {
            ":" in at.host for at, a in zip(addresses, replies, strict=True) if a is not None
        }
        found: dict[str, ProbeReply | None] = {}
        for address, answer in zip(addresses, replies, strict=True):
            if not families or (":" in address.host) in families:
                found[str(address)] = answer
        self._classify_name(text, [a for a in found.values() if a is not None])
        return found

    def _classify_name(self, text: str, answers: Sequence[ProbeReply]) -> None:
        """Record whether more nodes may appear behind the name `text`."""
        others = [a for a in answers if not _is_same(self._me, a)]
        if others:
            self._names.add(text)
        is_alone = bool(answers) and not others and len(self._ensemble) == 1
        stands_for_both = any(text in other.names for other in others)
        if is_alone or stands_for_both or len({a.incarnation for a in answers}) > 1:
            self._groups.add(text)

    def _unlisted_loader(self, answers: Mapping[str, ProbeReply | None]) -> ProbeDelay | None:
        """A delay if the listed nodes would found an empty cluster beside a restored node."""
        has_data = any(a and (a.loads or a.cluster) for a in (self._me, *answers.values()))
        if has_data or asyncio.get_running_loop().time() >= self._loader_until:
            return None
        return ProbeDelay(
            f"the node at {self._loader} has a backup to load, but is not listed here, so a new "
            "cluster would be empty. Give all nodes the same list with -e, or stop that node",
            True,
        )

    def _compare_backups(self, answers: Mapping[str, ProbeReply | None]) -> None:
        others = [a for a in answers.values() if a is not None and not _is_same(self._me, a)]
        matching = [a for a in others if self._me.loads and a.backup == self._me.backup]
        if any(not other.cluster for other in matching):
            self.is_backup_shared = True
        vouching = (a.listing for a in matching if a.cluster and self._me.nid in a.listing)
        self.founders = next(vouching, ())

    async def _probe(self, address: Address, listed: str) -> ProbeReply | None:
        me = self._me
        args = structs.asdict(Probe(me.addr)) if me.loads and not me.observes else {}
        try:
            return read_answer(await ask(address, "PROBE", args, PROBE_SECONDS_MAX, self._auth))
        except RaftException as error:  # not up yet, still starting, or not a pyraft-fast node
            self._silent[str(address)] = self._silent[listed] = str(error)
            return None

    def _why(self, silent: Sequence[str]) -> str:
        whys = [self._silent[address] for address in silent if address in self._silent]
        return f" ({'; '.join(whys[:WHYS_MAX])})" if whys else ""


async def request_to_join(
    found: Join, me: Identity | ProbeReply, settings: Settings, auth: Authenticator | None
) -> str:
    """Ask to be added. Returns "" on success, or the reason for a delay. Raises StartError."""
    args = join_args(found.cluster, me, settings.overwrite_peer)
    op = "OBSERVE" if settings.observer else "JOIN"
    reason = "nobody answered the request to join"
    for address in found.addresses:
        try:
            await ask_leader(address, op, args, JOIN_SECONDS_MAX, auth)
            return ""
        except (Unanswered, Unreachable, ProtocolError, TryAgain, ClusterDown) as error:
            reason = f"not joined yet: {error}"
        except RaftException as error:
            raise StartError(f"the cluster refuses this node: {error}") from error
    return reason


def _why_not_joined(found: Join) -> str:
    return (
        f"this node was restored to begin a new cluster, but finds cluster {found.cluster:016x} at "
        f"{', '.join(found.addresses)}, and does not join it. To look at the data, add --drill. "
        "For a separate cluster, take those nodes out of -e or `members`. To replace that cluster, "
        "stop its nodes and move their folders away. To join it, use an empty folder"
    )


def join_args(cluster: int, me: Identity | ProbeReply, overwrites: bool) -> dict[str, object]:
    """The arguments of a request to join, or to be reached at a new address."""
    return structs.asdict(JoinArgs(cluster, me.nid, me.addr, me.incarnation, overwrites))


async def ask_leader(
    address: str,
    op: str,
    args: dict[str, object],
    seconds: float,
    auth: Authenticator | None = None,
) -> dict[str, object]:
    """Like `ask_any`, but follow redirects to the leader."""
    for _ in range(REDIRECTS_MAX):
        value = await ask_any(address, op, args, seconds, auth)
        leader = value.get("redirect")
        if leader is None:
            return value
        if not isinstance(leader, str) or not leader or leader == address:
            raise ClusterDown("no leader is known at the moment")
        address = leader
    raise ClusterDown("the leader moved too often to be found")
