"""Calls to other groups: `RAFT.LINK CALL sender receiver verb arguments`.

Sender and receiver are the tokens of their groups, so a call never runs in a group that merely has
the right address. Any member can answer. `requests` has the verbs.
"""

import asyncio
from functools import partial
from typing import Any, Final

from pyraft_fast._base.limits import MIB
from pyraft_fast._base.refusals import NotListed, TooManyClients, UnknownCommand
from pyraft_fast._calling.async_connection import AsyncConnection
from pyraft_fast._calling.failures import OURS, failure_of
from pyraft_fast._config.address import parse_address
from pyraft_fast._native._resp import encode_command
from pyraft_fast._server.groups.codec import decode, encode
from pyraft_fast._server.groups.local_node import LocalNode
from pyraft_fast._server.groups.state import FIRST, Claim
from pyraft_fast._server.groups.trust import Trust
from pyraft_fast._store.words import raw
from pyraft_fast.errors import (
    ClusterDown,
    CommandError,
    OutOfMemory,
    RaftException,
    ReplyError,
    Uncertain,
)

CALL_SECONDS: Final = 3.0  # a healthy node answers within 2.5
LONG_CALL_SECONDS: Final = 30.0  # for more than a MiB
CONNECT_SECONDS: Final = 1.0
WATCH_SECONDS: Final = 0.1
ANNOUNCE_SECONDS: Final = 0.05  # part of a move's pause, so a hung node must not hold it up
SIBLINGS_SECONDS: Final = 30.0  # for the other groups on a recovered machine to start
IDLE_LINES_MAX: Final = 4  # per address
NOT_REPEATED: Final = frozenset({"change", "write"})  # all other verbs are idempotent


class Unlisted(ClusterDown):
    """No member has served a call, and one has answered with `NotListed`."""


def _failure_class(error: RaftException) -> type[RaftException]:
    """The class of a whole call's failure, given that of one attempt."""
    if isinstance(error, Uncertain):
        return Uncertain
    return Unlisted if isinstance(error, NotListed) else ClusterDown


def _weight(failure: type[RaftException]) -> tuple[bool, bool]:
    """Ranks the failures of a call's attempts. That one may have run outweighs all else."""
    return failure is Uncertain, failure is Unlisted


async def _ask(line: AsyncConnection, *words: object) -> bytes:
    reply = await line.ask(encode_command(["RAFT.LINK", *words]))[0]
    if not isinstance(reply, ReplyError):
        return raw(str(reply))
    error = failure_of(reply, OURS)
    if isinstance(error, (UnknownCommand, TooManyClients)):
        raise ClusterDown(str(reply)[:100])  # about this node, not about the call
    raise error


class Links:
    """One node's connections to other groups. Each carries one call at a time."""

    def __init__(self, local_node: LocalNode, trust: Trust) -> None:
        self._local_node = local_node
        self._trust = trust
        self._idle: dict[tuple[str, float], list[AsyncConnection]] = {}
        self._failed: dict[int, dict[str, float]] = {}  # by group: when each address last failed
        self._began, self._is_recovered = local_node.loop.time(), False

    async def call(
        self,
        group: int,
        verb: str,
        *arguments: object,
        kind: Any = Any,
        seconds: float = CALL_SECONDS,
        only: str = "",
    ) -> Any:
        """Try a group's members in turn, or `only` one, and return a result of type `kind`.

        Raises Uncertain if the call may have run, and another RaftException if it has not.
        """
        state, payload = self._local_node.router.state, encode(arguments)
        failure: RaftException = ClusterDown(f"group {group} is not known")
        if state is None or (state.cluster and group not in state.directory.groups):
            raise failure

        receiver = state.directory.groups[group].token if state.cluster else ""
        words = "CALL", state.token, receiver, verb, payload
        watched = None if only or verb in NOT_REPEATED else group

        for address in [only] if only else self._addresses(group):
            try:
                limit = LONG_CALL_SECONDS if len(payload) > MIB else seconds
                return decode(await self._exchange(address, limit, words, watched), kind)
            except CommandError, OutOfMemory:
                raise
            except RaftException as error:
                self._failed.setdefault(group, {})[address] = self._local_node.loop.time()
                # If one member may have run the call, a refusal by the next must not hide that.
                if _weight(_failure_class(error)) >= _weight(type(failure)):
                    failure = _failure_class(error)(f"group {group} at {address}: {error}")
                if isinstance(error, Uncertain) and verb in NOT_REPEATED:
                    break
        raise failure

    async def announce(self, claims: list[Claim]) -> None:
        """Tell every node that is up who has these slots. The others learn it from their polls."""
        local_node, state, calls = self._local_node, self._local_node.router.joined, []
        for group, report in local_node.router.topology.reports.items():
            receiver = state.directory.groups[group].token
            words = "CALL", state.token, receiver, "claims", encode([claims])
            calls += [
                local_node.spawn(self._exchange(member.address, CALL_SECONDS, words, None))
                for member in report.members
                if report.is_serving and member.id not in report.down
            ]
        until = local_node.loop.time() + ANNOUNCE_SECONDS
        while local_node.loop.time() < until and not all(call.done() for call in calls):
            await asyncio.sleep(0.001)

    def _addresses(self, group: int) -> list[str]:
        """The leader comes first, unless it has failed within the last few seconds."""
        router, now = self._local_node.router, self._local_node.loop.time()
        known = []
        if group in router.topology.reports:
            listed = router.joined.directory.groups[group].members
            known = [member.address for member in router.topology.reports[group].members + listed]
        if group == FIRST and self._local_node.settings.group_seeds:
            known += self._local_node.settings.group_seeds.split(",")
        if sibling := self._recovered_sibling(group):
            known = [sibling, *known] if now > self._began + SIBLINGS_SECONDS else [sibling]
        before = self._failed.get(group, {})
        failed = {address: at for address, at in before.items() if now - at < CALL_SECONDS}
        self._failed[group] = failed
        return sorted(dict.fromkeys(known), key=lambda address: failed.get(address, 0.0))

    def _recovered_sibling(self, group: int) -> str | None:
        """After `recover`: this host's node of a group.

        The directory still lists the old members. If a majority of them runs, it answers to the
        same token, and clients would be sent to both clusters.
        """
        state, siblings = self._local_node.router.state, self._local_node.router.siblings
        listed = state and state.directory.groups.get(state.number)
        if listed and len(listed.members) > len(self._local_node.members()) == 1:
            self._is_recovered = True
        return siblings.addresses.get(group) if siblings and self._is_recovered else None

    def _leader_of(self, group: int | None) -> str | None:
        report = None if group is None else self._local_node.router.topology.reports.get(group)
        return None if report is None else report.members[0].address

    async def _exchange(
        self, address: str, seconds: float, words: tuple[Any, ...], watched: int | None
    ) -> bytes:
        """Make one call. If it goes to the leader of `watched`, it ends when that is replaced."""
        timer: asyncio.TimerHandle | None = None

        def watch() -> None:
            nonlocal timer
            if self._leader_of(watched) == address:
                timer = self._local_node.loop.call_later(WATCH_SECONDS, watch)
            elif timer is not None:
                line.close("its group has another leader")

        idle = self._idle.setdefault((address, seconds), [])
        idle[:] = [line for line in idle if line.is_open]
        try:
            line = idle.pop() if idle else await self._connect(address, seconds)
        except OSError as error:
            raise ClusterDown(str(error)) from None
        try:
            watch()
            return await _ask(line, *words)
        except OSError as error:
            raise Uncertain(str(error)) from None
        finally:
            if timer is not None:
                timer.cancel()
            if len(idle) < IDLE_LINES_MAX and not self._local_node.is_stopped:
                idle.append(line)
            else:
                line.close()

    async def _connect(self, address: str, seconds: float) -> AsyncConnection:
        if self._local_node.is_stopped:
            raise ClusterDown("this node is stopping")
        limit = min(seconds, CONNECT_SECONDS)
        line = await AsyncConnection.open(
            parse_address(address), seconds, limit, self._trust.context
        )
        try:
            await self._trust.introduce(partial(_ask, line), line.tls)
        except BaseException:
            line.close()
            raise
        return line

    def close(self) -> None:
        """Close the idle connections."""
        for lines in self._idle.values():
            for line in lines:
                line.close()
