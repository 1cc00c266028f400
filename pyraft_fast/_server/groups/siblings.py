"""The other nodes that `--groups` runs on this host. People stop and remove them together.

Only groups that have slots count for readiness and for RAFT SHUTDOWN. A group that is refused,
removed or still forming must not take the others out of service.

The *directory* lists all groups, each with a *token* that tells it from an earlier group with its
number. A *claim* names slots and the group that has them.
"""

import asyncio
import os
from typing import Any, Final

from pyraft_fast._config.address import Address, parse_address
from pyraft_fast._server.groups.gossip import POLL_SECONDS, member_id
from pyraft_fast._server.groups.links import Links
from pyraft_fast._server.groups.local_node import LocalNode
from pyraft_fast._server.groups.topology import Report
from pyraft_fast.errors import ClusterDown, CommandError, RaftException, TryAgain, Uncertain
from pyraft_fast.future import Future
from pyraft_fast.protocol.replies import Status

VARIABLE: Final = "PYRAFT_FAST_LAUNCHER"  # its pid, set for the nodes that it starts
PORT_STEP: Final = 2  # a node has one port for clients and one for its peers
ANSWER_SECONDS: Final = 2.0


def is_launched() -> bool:
    """Whether `--groups` has started this process."""
    return os.environ.get(VARIABLE) == str(os.getppid())


def shifted(address: str, step: int) -> str:
    """The address with a port that is `step` higher. Raises ConfigError."""
    host, port = parse_address(address)
    return str(parse_address(str(Address(host, port + step))))


class Siblings:
    """The other groups' nodes on this host. Loop thread only, except for `why_not_ready`."""

    def __init__(self, local_node: LocalNode, links: Links, number: int) -> None:
        self._local_node, self._links, self._topology = (
            local_node,
            links,
            local_node.router.topology,
        )
        settings = local_node.settings
        self.addresses = {
            other: shifted(settings.addr, (other - number) * PORT_STEP)
            for other in range(settings.group_count)
            if other != number
        }
        self._number = number
        self._obstacles = dict.fromkeys(self.addresses, "it has not answered yet")

    def _with_slots(self) -> list[int]:
        owners = {claim.owner for claim in self._topology.claims}
        return [group for group in self.addresses if group in owners]

    async def _ask(self, group: int, verb: str, *arguments: object) -> Any:
        only = self.addresses[group]
        return await self._links.call(group, verb, *arguments, seconds=ANSWER_SECONDS, only=only)

    async def follow(self, group: int) -> None:
        """Poll a sibling for as long as its group is in the directory."""
        while group in self._topology.reports:
            try:
                self._obstacles[group] = await self._ask(group, "readiness")
            except RaftException as error:  # probes show this, and need no login
                self._obstacles[group] = f"it cannot be asked ({error.code})"
            await asyncio.sleep(POLL_SECONDS)

    def why_not_ready(self) -> str:
        """Why this host is not ready although this node may be, or ""."""
        for group in self._with_slots():
            if obstacle := self._obstacles[group]:
                return f"this host's node of group {group} is not ready: {obstacle}"

        # A group beyond our `--groups` may list a member at the port that it would have on this
        # host. If that member is down, the host lacks one of its nodes.
        host, port = parse_address(self._local_node.settings.addr)
        for group in {claim.owner for claim in self._topology.claims} - {*self.addresses}:
            report = self._topology.reports.get(group) or Report([])
            here = str(Address(host, port + (group - self._number) * PORT_STEP))
            down = [member.address for member in report.members if member.id in report.down]
            if group != self._number and here in down:
                return f"group {group} has a node on this host, but --groups leaves it out"
        return ""

    def check_stop(self) -> Future:
        """The future has None, or the reason why another group needs this host."""

        async def check(group: int) -> None:
            try:
                objection = await self._ask(group, "objection")
            except ClusterDown:
                return  # it is not running, so its group does without it already
            except RaftException as error:
                objection = f"{error}; SHUTDOWN stops it anyway"
            if objection:
                raise TryAgain(f"group {group} runs on this host too, and {objection}")

        async def check_all() -> None:
            for call in [self._local_node.spawn(check(group)) for group in self._with_slots()]:
                await call

        return self._local_node.spawn(check_all())

    def load_users(self) -> Future:
        """Have every sibling read the ACL file. Even one without slots lets clients log in."""

        async def load(group: int) -> str:
            try:
                await self._ask(group, "load_users")
            except RaftException as error:
                return f"{self.addresses[group]} ({error})"
            return ""

        async def load_all() -> Status:
            calls = [self._local_node.spawn(load(group)) for group in self.addresses]
            if missed := ", ".join(filter(None, [await call for call in calls])):
                raise Uncertain(
                    f"this node has read the file, but the old users may still be valid at "
                    f"{missed}; send ACL LOAD again when all groups on this host are running"
                )
            return Status("OK")

        return self._local_node.spawn(load_all())

    def groups_with(self, nid: str) -> list[int]:
        """The other groups on this host that have a member with this id."""
        state = self._local_node.router.state
        groups = {} if state is None else state.directory.groups
        return [
            number
            for number in self.addresses
            if number in groups
            and self._topology.group_of(member_id(groups[number].token, nid)) == number
        ]

    def remove(self, nid: str) -> Future:
        """Remove a member from all groups that run here. After an error it can be repeated."""
        local_node = self._local_node

        async def remove() -> bool:
            groups = self.groups_with(nid)
            own = [local_node.router.joined.number] if local_node.has_member(nid) else []
            if not (groups or own):
                raise CommandError(f"no group on this host has a node {nid!r:.100}")
            for done, group in enumerate(groups + own):
                try:
                    if group in groups:
                        await self._links.call(group, "remove", nid)
                    else:
                        await local_node.host.engine.requests.change("remove", nid)
                except RaftException as error:
                    text = f"group {group} may still have node {nid}: {error}"
                    if not done:
                        raise type(error)(text) from None
                    raise Uncertain(
                        f"{text}. It has left the groups {groups[:done]}; repeat the command"
                    ) from None
            return True

        return local_node.answer(remove)
