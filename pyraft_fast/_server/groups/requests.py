"""Answers the calls of other groups. Each `do_` method is a verb."""

import contextlib
from typing import Any, Final

from pyraft_fast._base.refusals import NotListed
from pyraft_fast._commands.acl.commands import AclAdmin
from pyraft_fast._commands.acl.users import SET
from pyraft_fast._commands.admin.shutdown import objection
from pyraft_fast._native._entry import unpackb
from pyraft_fast._server.groups import shared
from pyraft_fast._server.groups.chunks import Chunk
from pyraft_fast._server.groups.codec import encode, invoke
from pyraft_fast._server.groups.entries import PUBLISH
from pyraft_fast._server.groups.gossip import Gossip
from pyraft_fast._server.groups.handler_checks import usable_handlers
from pyraft_fast._server.groups.links import Links
from pyraft_fast._server.groups.local_node import LocalNode
from pyraft_fast._server.groups.moves import can_import
from pyraft_fast._server.groups.shared import SharedState
from pyraft_fast._server.groups.slots import ALL, Slots
from pyraft_fast._server.groups.state import FIRST, Attempt, Claim, Listing, Number
from pyraft_fast._server.groups.topology import REPLACED_ADVICE, ListingUpdate, Report
from pyraft_fast._store.script_limits import base_steps
from pyraft_fast.errors import CommandError, OutOfMemory, RaftException, TryAgain, Uncertain

MEMORY_SHARE_MAX: Final = 0.9  # arriving keys cannot be evicted, and would push out all others


class GroupRequest:
    """One call from the group whose token is `sender`."""

    def __init__(self, local_node: LocalNode, links: Links, gossip: Gossip, sender: str) -> None:
        self._local_node, self._links, self._gossip, self._sender = (
            local_node,
            links,
            gossip,
            sender,
        )
        self._router = local_node.router

    async def answer(self, receiver: str, verb: str, arguments: bytes) -> bytes:
        """Run the call if it is meant for this group. Raises RaftException."""
        state = self._router.joined
        if verb in ("join", "update", "change", "forget") and state.number != FIRST:
            raise TryAgain(f"this node is in group {state.number}, not in group 0")
        if verb != "join":
            if receiver != state.token:
                raise TryAgain("this node belongs to another group or cluster")
            if all(group.token != self._sender for group in state.directory.groups.values()):
                raise NotListed
        if verb not in ("objection", "readiness", "load_users"):
            self._check_current()
        return encode(await invoke(self, verb, arguments))

    def _check_current(self) -> None:
        if not self._local_node.is_current:
            raise TryAgain("this node has no leader, or is catching up")

    async def do_report(self) -> Report:
        return self._gossip.report()

    async def do_claims(self, claims: list[Claim]) -> None:
        self._router.topology.learn(claims)

    async def do_publish(self, sender: str, serial: int, messages: bytes) -> None:
        await self._local_node.log(PUBLISH, sender, serial, messages)

    async def do_write(self, words: bytes, target: int) -> None:
        await self._local_node.write(unpackb(words), target)

    # For the other groups on this host

    async def do_readiness(self) -> str:
        return self._local_node.why_not_ready()

    async def do_objection(self) -> str:
        host = self._local_node.host
        return str(objection(host.nid, await host.engine.requests.status()) or "")

    async def do_load_users(self) -> None:
        AclAdmin(self._local_node.host).read_file()

    async def do_remove(self, nid: str) -> None:
        await self._local_node.catch_up()
        if self._local_node.has_member(nid):
            await self._local_node.host.engine.requests.change("remove", nid)

    # As the target of a move

    async def do_ready(self, ended: int, slots: Slots, version: int) -> bool:
        """Whether an attempt may begin. The sender's attempts up to `ended` are over."""
        state = self._router.joined
        old = None if state.incoming is None else state.incoming.attempt
        if old is not None and old.token == self._sender and old.number <= ended:
            await self.do_settle(old.number, "the source has ended the attempt")
        return can_import(state, slots) and state.directory.version >= version

    async def do_level(self) -> int:
        return self._router.store.level

    async def do_handlers(self) -> dict[str, list[object] | None]:
        handlers = usable_handlers(self._local_node).items()
        return {name: meaning.known_fields() if meaning else None for name, meaning in handlers}

    async def do_import(self, attempt: Attempt) -> None:
        await self._local_node.log("import", attempt)

    async def do_put(self, number: int, place: int, chunk: Chunk, is_last: bool) -> None:
        limit = self._local_node.settings.memory_bytes_max
        is_tight = limit and self._local_node.used_bytes() > MEMORY_SHARE_MAX * limit
        if (chunk.keys or chunk.edits) and (is_tight or self._router.gate.is_full):
            raise OutOfMemory("the target is too close to its maxmemory")
        await self._local_node.log("put", self._sender, number, place, chunk, is_last)

    async def do_settle(self, number: int, message: str) -> object:
        return await self._local_node.log("settle", self._sender, number, message)

    # Shared state

    async def do_shared(self) -> bytes:
        self._check_current()  # half a snapshot may have no users
        directory, store = self._router.joined.directory, self._router.store
        return encode(SharedState(directory, shared.content_of(store), base_steps(store.databases)))

    async def do_adopt(self, newer: bytes) -> None:
        await self._local_node.log("adopt", newer)

    async def do_staying(self) -> Slots:
        """The slots that this group has and is not moving, as of now."""
        await self._local_node.catch_up()
        return self._router.joined.staying

    # In group 0

    async def do_join(self, number: Number, listing: Listing, has_password: bool) -> bytes:
        if self._local_node.settings.password is not None and not has_password:
            raise CommandError("group 0 has a password; give this group --requirepass-file too")
        await self._local_node.log("register", number, listing, True)
        return await self.do_shared()

    async def do_update(self, number: Number, update: ListingUpdate) -> None:
        """List a group's new members, unless the sender was replaced by `recover`."""
        topology = self._router.topology
        if number in topology.awaited:  # we have no report yet, as after a start
            with contextlib.suppress(RaftException):
                await self._gossip.poll(number)

        if topology.is_replaced(number, update.raft_cluster):
            raise CommandError(
                f"`recover` has replaced these nodes of group {number}; {REPLACED_ADVICE}"
            )
        await self._local_node.log("register", number, Listing(update.token, update.members), False)

    async def do_change(self, words: bytes) -> object:
        """Change users, functions or settings. The answer means that all groups have the change."""
        verb, *arguments = unpackb(words)
        if verb == SET:  # only this group knows the commands of machines
            AclAdmin(self._local_node.host).check_rules(*arguments)
        try:
            await self._ask_all("staying")
        except RaftException as error:
            raise TryAgain(f"nothing was changed, since every group is needed: {error}") from None
        result = await self._local_node.log("change", words, False)
        await self._spread()
        return result

    async def do_forget(self, number: Number) -> None:
        """Remove a group that has no slots. It does not have to be running."""
        listing = self._router.joined.directory.groups.get(number)
        if number == FIRST:
            raise CommandError("group 0 keeps the cluster's directory, and cannot be removed")
        if listing is None:
            return
        # A move could begin right after the first check. Once all groups know that this one is
        # leaving, none can, so the second check is final.
        for is_final in (False, True):
            missing = ALL
            for slots in await self._ask_all("staying", kind=Slots, without=number):
                missing -= slots
            if missing:
                raise CommandError(
                    f"{len(missing)} slots are moving or still belong to group {number}; run "
                    f"pyraft-fast rebalance --remove {number}"
                )
            await self._local_node.log("unregister", listing.token, is_final)
            await self._spread(without=number)

    async def _spread(self, without: int | None = None) -> None:
        try:
            await self._ask_all("adopt", await self.do_shared(), without=without)
        except RaftException as error:
            raise Uncertain(f"the change was made, but has yet to reach {error}") from None

    async def _ask_all(
        self, verb: str, *arguments: object, kind: object = Any, without: int | None = None
    ) -> list[Any]:
        calls = [
            self._local_node.spawn(self._links.call(group, verb, *arguments, kind=kind))
            for group in self._router.joined.directory.groups
            if group != without
        ]
        return [await call for call in calls]
