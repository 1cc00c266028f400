"""Probes the listed nodes, and asks to join their cluster. `founding` has the rules for that."""

import asyncio
import logging
import random
from collections.abc import Awaitable, Callable, Sequence
from typing import Final

from msgspec import structs

from pyraft_fast._base.limits import MEMBERS_MAX
from pyraft_fast._config.address import Address
from pyraft_fast._config.settings import Settings
from pyraft_fast._consensus.membership.founding import (
    Bootstrap,
    Join,
    ProbeDelay,
    decide,
    fellow_founders,
    listing_of,
    unless_restored,
    unlisted_loader,
    with_same_backup,
)
from pyraft_fast._consensus.membership.probes import Probe, ProbeReply, read_answer
from pyraft_fast._consensus.throttled_log import ThrottledLog
from pyraft_fast._consensus.transport.dialer import Unanswered, Unreachable, ask, ask_any, look_up
from pyraft_fast._consensus.transport.frames import JoinArgs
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
            cluster=0,
            loads=bool(backup),
            removed=False,
            listing=(),
            leader_addr="",
            backup=backup,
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
        """Return Join once a cluster has accepted this node, or Bootstrap if it should create one.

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
            # Without `expect`, more nodes may yet appear behind a name.
            is_counted = bool(self._expect or not groups) and len(listing) >= self._expect
            if find_refusal is not None:
                if not (is_counted and listing) or any(a and a.cluster for a in answers.values()):
                    is_counted = False
                elif refusal := await find_refusal():
                    raise refusal
                else:
                    find_refusal = None

            # The others cannot found a cluster until we show them our list.
            delay = None
            if is_counted and listing:
                delay = unlisted_loader(self._me, answers, self._recent_loader())
            shown = listing if is_counted and not delay else ()
            self._me = structs.replace(self._me, listing=shown, names=tuple(sorted(self._names)))

            self.founders = fellow_founders(self._me, answers)
            if any(not other.cluster for other in with_same_backup(self._me, answers)):
                self.is_backup_shared = True

            verdict = delay or decide(self._me, answers, given, self._expect, groups)
            if isinstance(verdict, Bootstrap):
                # Unlike `listing`, this includes observers, which may have been restored too.
                self.founders = tuple(sorted({*listing, *(a.nid for a in answers.values() if a)}))
                return verdict
            if isinstance(verdict, Join):
                verdict = unless_restored(verdict, self._me, answers)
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
        others = [a for a in answers if not a.is_same(self._me)]
        if others:
            self._names.add(text)
        is_alone = bool(answers) and not others and len(self._ensemble) == 1
        stands_for_both = any(text in other.names for other in others)
        if is_alone or stands_for_both or len({a.incarnation for a in answers}) > 1:
            self._groups.add(text)

    def _recent_loader(self) -> str:
        return self._loader if asyncio.get_running_loop().time() < self._loader_until else ""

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
