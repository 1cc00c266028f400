"""After a restart, find the other members and tell them this node's current address.

The log lists the members, but their addresses may be stale, for example after all pods were
restarted. So the node probes the listed addresses and dials the members where it finds them. Once a
leader is reachable, it corrects its own address through the log. It probes again whenever a member
is unreachable, because both nodes may have moved at once.
"""

from __future__ import annotations

import asyncio
import contextlib
import logging
from typing import Final, Protocol

from pyraft_fast._config.settings import Settings
from pyraft_fast._consensus.driver import Driver
from pyraft_fast._consensus.membership.control import JOIN, OBSERVE, Control
from pyraft_fast._consensus.membership.join import (
    JOIN_SECONDS_MAX,
    PROBE_SECONDS_MAX,
    ProbeReply,
    ask_leader,
    read_answer,
)
from pyraft_fast._consensus.transport.dialer import Unreachable, ask, look_up
from pyraft_fast._consensus.transport.handshake import Authenticator
from pyraft_fast._consensus.transport.identity import Identity
from pyraft_fast._consensus.transport.peers import PeerLinks
from pyraft_fast._raft.membership import OBSERVER
from pyraft_fast._raft.work import Role
from pyraft_fast.errors import (
    ClusterDown,
    MembershipError,
    ProtocolError,
    RaftException,
    RunsTwice,
    TryAgain,
)

AGAIN_SECONDS: Final = 1.0
# How long a restarted node waits for a leader before it explains why. Without -e, the user may
# have forgotten that its files belong to a cluster, so it says so sooner.
WAIT_SECONDS, UNLISTED_WAIT_SECONDS = 10.0, 2.0
FAILURES_BEFORE_WARNING: Final = 5  # failed announcements before a warning is logged


class Announcer(Protocol):
    """What `announce` needs from the node."""

    @property
    def identity(self) -> Identity: ...
    @property
    def settings(self) -> Settings: ...
    @property
    def links(self) -> PeerLinks: ...
    @property
    def auth(self) -> Authenticator | None: ...
    def log(self, level: int, text: str) -> None: ...
    def crash(self, error: BaseException) -> None: ...


async def announce(driver: Driver, control: Control, node: Announcer) -> None:
    """Announce this node's address, and keep looking for unreachable members.

    Returns when this node is removed or permanently refused.
    """
    rng = driver.system.new_rng()
    is_announced = False
    failures = 0
    strangers: set[str] = set()  # listed nodes of another cluster, already reported
    loop = asyncio.get_running_loop()
    explain_at = loop.time() + (WAIT_SECONDS if node.settings.others else UNLISTED_WAIT_SECONDS)
    while driver.raft.role != Role.REMOVED:
        if driver.raft.leader or (loop.time() >= explain_at and _explain_wait(driver, node)):
            explain_at = float("inf")
        me = driver.raft.membership.get(node.identity.nid)
        is_right = me is not None and (me.role == OBSERVER or not node.settings.observer)
        if is_right and me is not None and me.addr == node.identity.addr and driver.raft.leader:
            is_announced = True
        try:
            if not (is_announced and _reaches_all(driver, node)):
                await _find_members(driver, node, strangers)
            # Try even if no leader is known. There may be one that this node has never heard of,
            # and that is dialling its old address.
            is_moved = me is None or me.addr != node.identity.addr
            if not is_announced and (driver.raft.leader or is_moved):
                await _notify_leader(driver, control, node)
                is_announced = True
        except (Unreachable, ProtocolError, TryAgain, ClusterDown) as error:
            failures += 1
            level = logging.WARNING if failures == FAILURES_BEFORE_WARNING else logging.DEBUG
            node.log(level, f"the cluster does not know this node's address yet: {error}")
        except RunsTwice as error:
            node.crash(error)
            return
        except RaftException as error:
            node.log(logging.ERROR, f"the cluster refuses this node: {error}")
            return
        await asyncio.sleep(AGAIN_SECONDS * rng.uniform(0.5, 1.5))


def _explain_wait(driver: Driver, node: Announcer) -> bool:
    """Warn if the node cannot reach a majority of its old cluster. Returns whether it did."""
    voters = driver.raft.membership.voters
    missing = [m for m in voters if m.nid != node.identity.nid and not node.links.is_up(m.nid)]
    if not missing or 2 * len(missing) < len(voters):
        return False
    node.log(
        logging.WARNING,
        f"the files in {node.settings.folder} belong to a cluster of {len(voters)}, so this node "
        f"waits for {', '.join(f'node {m.nid} at {m.addr}' for m in missing)}. If they are gone "
        "for good, `pyraft-fast recover` keeps the data. To start afresh, use an empty --dir",
    )
    return True


def _reaches_all(driver: Driver, node: Announcer) -> bool:
    nids = [member.nid for member in driver.raft.membership.members]
    return all(node.links.is_up(nid) for nid in nids if nid != node.identity.nid)


async def _notify_leader(driver: Driver, control: Control, node: Announcer) -> None:
    args: dict[str, object] = {
        "cluster": node.identity.cluster,
        "nid": node.identity.nid,
        "addr": node.identity.addr,
        "incarnation": node.identity.incarnation,
        "overwrite": False,
        "agrees": True,  # release 0.5 demands it
    }
    op = OBSERVE if node.settings.observer else JOIN
    if driver.raft.leader:
        await control.ask_leader(op, args)
        return
    last: RaftException = Unreachable("no other member answers")
    known = [m.addr for m in driver.raft.membership.members if m.nid != node.identity.nid]
    listed = [address for _, address in node.settings.others]
    for address in dict.fromkeys([*listed, *known]):
        try:
            await ask_leader(address, op, args, JOIN_SECONDS_MAX, node.auth)
            return
        except (Unreachable, ProtocolError, TryAgain, ClusterDown) as error:
            last = error
    raise last


async def _find_members(driver: Driver, node: Announcer, strangers: set[str]) -> None:
    """Probe the listed addresses, and dial members where they are now.

    Also warn about nodes of other clusters: users may start each node alone, and expect that
    listing them afterwards will merge them.
    """
    own = node.identity.cluster
    for _, text in node.settings.others:
        for answer in await _probe_all(text, node.auth):
            member = driver.raft.membership.get(answer.nid)
            if (
                member is not None
                and answer.cluster == own
                and answer.incarnation == member.incarnation
                and answer.addr != member.addr
            ):
                node.links.hint(answer.nid, answer.addr)
            if answer.cluster not in (0, own) and text not in strangers:
                strangers.add(text)
                node.log(
                    logging.WARNING,
                    f"{text} is listed, but is node {answer.nid} of another cluster, "
                    f"{answer.cluster:016x}; this node has files and stays in its own, "
                    f"{own:016x}. To combine them, empty the folder of one and start it "
                    "with -e",
                )


async def _probe_all(text: str, auth: Authenticator | None = None) -> list[ProbeReply]:
    """Probe every address that `text` resolves to, and return the answers that arrive."""
    answers: list[ProbeReply] = []
    try:
        addresses = await look_up(text)
    except Unreachable:
        return answers
    for address in addresses:
        with contextlib.suppress(Unreachable, ProtocolError, MembershipError, TryAgain):
            answers.append(read_answer(await ask(address, "PROBE", {}, PROBE_SECONDS_MAX, auth)))
    return answers
