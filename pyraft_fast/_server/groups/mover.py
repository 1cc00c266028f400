"""Drives the entries of `moves` from a group's leader.

Only the node that began an attempt knows which keys it has copied. Any other node, such as a new
leader, ends that attempt and begins another. A deposed leader does no harm by going on: it still
applies its group's log, and the two logs decide.
"""

import asyncio
import contextlib
from collections.abc import Iterator
from typing import Any, Final

from pyraft_fast._base.limits import MIB
from pyraft_fast._commands.data.once import SESSIONS
from pyraft_fast._native._routing import keys_in
from pyraft_fast._server.groups import chunks
from pyraft_fast._server.groups.edits import EditRecorder
from pyraft_fast._server.groups.handler_checks import check_target
from pyraft_fast._server.groups.links import Links
from pyraft_fast._server.groups.local_node import LocalNode
from pyraft_fast._server.groups.router import DirtyKeys
from pyraft_fast._server.groups.slots import ALL, Slots
from pyraft_fast._server.groups.state import FROZEN, Attempt, Claim
from pyraft_fast._store.agreement import LEVEL_MIN
from pyraft_fast._store.store import Store
from pyraft_fast.errors import SURELY_NOT, RaftException, TryAgain, Uncertain

PAGE_KEYS = 2000  # listed per step
ROUNDS_MAX: Final = 30  # of copying changes, before the slots freeze regardless
HOLD_SECONDS: Final = 0.025  # that clients wait at a time, if they write faster than we copy
RELEASE_SECONDS: Final = 0.002
BACKLOG_BYTES_MAX: Final = 64 * MIB  # of edits, before clients are slowed down
HEARTBEAT_SECONDS: Final = 1.0  # between chunks, however few keys are found
RETRY_SECONDS = 1.0  # after a failed attempt


def pages(local_node: LocalNode, stores: list[Store], slots: Slots) -> Iterator[list[Any]]:
    """List the keys in these slots, a few at a time. Keys that exist throughout are all found.

    A missed key would be lost, so this copies the list of keys instead of relying on SCAN's cursor.
    """
    loads = local_node.loads
    for store in stores:
        _check_data(local_node, loads)
        with local_node.host.data_lock:
            keys = list(dict.keys(store.data))
        while keys:
            yield keys_in(keys[-PAGE_KEYS:], slots.flags)
            del keys[-PAGE_KEYS:]


def _check_data(local_node: LocalNode, loads: int) -> None:
    if local_node.loads != loads or not local_node.is_current:
        raise TryAgain("the source's leader has changed")


async def sweep(local_node: LocalNode) -> None:
    """Delete the keys of stale slots."""
    state = local_node.router.joined
    version, stores = state.stale_version, list(local_node.router.store.databases.selectable())
    for names in pages(local_node, stores, state.stale):
        while names:
            await local_node.log("drop", version, chunks.take_names(names), False)
        await asyncio.sleep(0)
    await local_node.log("drop", version, [], True)


async def export(local_node: LocalNode, links: Links) -> None:
    """End an attempt that nobody drives, or else make one at the next queued move."""
    state = local_node.router.joined
    if state.export is not None:
        await _end(local_node, links, state.export, TryAgain("the attempt was interrupted"))
        return
    if not state.queue:
        return

    with contextlib.suppress(RaftException):  # an unreachable target uses up an attempt
        move, version = state.queue[0], state.directory.version
        if not await links.call(move.target, "ready", state.attempts, move.slots, version):
            return

    number = await local_node.log("export")
    attempt = local_node.router.joined.export
    if attempt is None or attempt.number != number:
        return

    try:
        await Transfer(local_node, links, attempt).run()
    except RaftException as error:
        await _end(local_node, links, attempt, error)
        await asyncio.sleep(RETRY_SECONDS)


async def _end(local_node: LocalNode, links: Links, attempt: Attempt, error: RaftException) -> None:
    message = ascii(str(error))[1:-1][:300]
    may_retry = isinstance(error, (*SURELY_NOT, Uncertain))
    move, number = attempt.move, attempt.number

    # Our `freeze` may still be on its way into the log. If it gets there first, `abort` does
    # nothing and `finish` ends the attempt. Otherwise it is the other way round.
    if move.phase != FROZEN:
        await local_node.log("abort", number, message, may_retry)

    is_taken = await links.call(move.target, "settle", number, message, kind=bool)
    if is_taken:
        await links.announce([Claim(attempt.epoch, move.target, move.slots)])
    await local_node.log("finish", number, is_taken, message, may_retry)
    if not is_taken:
        local_node.host.log_warn(
            f"slots {move.slots} did not move to group {move.target}: {message}"
        )


class Transfer:
    """One attempt, from its first key to the end."""

    def __init__(self, local_node: LocalNode, links: Links, attempt: Attempt) -> None:
        self._local_node, self._links, self._attempt = local_node, links, attempt
        self._router = local_node.router
        self._loads = local_node.loads
        self._touched = DirtyKeys()
        self._editor = EditRecorder()  # stays empty unless it takes the place of `_touched`
        self._edits = self._editor.queue
        self._is_losing = False  # clients write faster than we copy
        self._place = 0  # of the next chunk
        self._sent_at = self._held_at = local_node.loop.time()

    async def run(self) -> None:
        """Move the slots. Raises RaftException, and then the attempt has yet to be ended."""
        local_node, attempt, move = self._local_node, self._attempt, self._attempt.move
        level = await self._links.call(move.target, "level", kind=int)
        if level < LEVEL_MIN:
            raise TryAgain(f"group {move.target} has yet to rise to level {LEVEL_MIN}")
        await check_target(local_node, self._links, move.target)

        if level == self._router.store.level:  # or else an edit might mean something else there
            self._touched = self._editor
        # Recording starts before the keys are listed, so no write can fall between the two.
        self._router.begin_move(self._touched)
        try:
            await self._links.call(move.target, "import", attempt)
            await self._copy_all()
            await check_target(local_node, self._links, move.target)  # copying may have taken hours
            await self._links.announce([])  # opens the connections before the pause
            await self._copy_changes()

            # Let the commands that this node has admitted finish, so that none is overtaken.
            self._hold()
            await local_node.catch_up()
            await local_node.log("freeze", attempt.number)
            self._editor.freeze(list(self._router.store.databases.selectable()))
            while not await self._send(self._touched, is_final=True):
                pass

            # Clients that we send away ask any node where to go.
            await self._links.announce([Claim(attempt.epoch, move.target, move.slots)])
            await local_node.log("finish", attempt.number, True, "", False)
        finally:
            self._router.end_move()
            local_node.resume_clients()

        pause_ms = (local_node.loop.time() - self._held_at) * 1000
        local_node.host.log_info(
            f"slots {move.slots} have moved to group {move.target}, with a pause of "
            f"{pause_ms:.0f} ms"
        )

    async def _copy_all(self) -> None:
        """Sessions do not record the slot of their last write, so all of them are copied."""
        databases, waiting = self._router.store.databases, DirtyKeys()
        for stores, slots, names in (
            (list(databases.selectable()), self._attempt.move.slots, waiting.keys),
            ([databases.enter(SESSIONS)], ALL, waiting.sessions),
        ):
            for page in pages(self._local_node, stores, slots):
                names.update(dict.fromkeys(page))
                while len(waiting) >= chunks.CHUNK_ITEMS:
                    await self._copy(waiting)
                if self._local_node.loop.time() - self._sent_at > HEARTBEAT_SECONDS:
                    await self._copy(waiting)
                await asyncio.sleep(0)
        while waiting or self._edits.is_copying:
            await self._copy(waiting)

    async def _copy_changes(self) -> None:
        """Copy what has changed, round after round, until one chunk is enough for a round."""
        touched, edits = self._touched, self._edits
        for _ in range(ROUNDS_MAX):
            count, place, goal = self._behind, self._place, edits.added_count
            waiting = touched.take_names()
            while waiting or edits.is_copying or edits.taken_count < goal:
                await self._copy(waiting)
            self._editor.round_ended()

            is_short = self._place - place <= 1
            if is_short and self._behind <= chunks.CHUNK_ITEMS:
                return
            # We are losing if a round has shrunk the backlog by less than a quarter.
            self._is_losing |= self._behind > chunks.CHUNK_ITEMS and 4 * self._behind > 3 * count

    @property
    def _behind(self) -> int:
        return len(self._touched) + self._edits.added_count - self._edits.taken_count

    async def _copy(self, waiting: DirtyKeys) -> None:
        """Send a chunk before the freeze, and slow clients down if that is necessary."""
        is_slowing = self._is_losing or self._edits.edit_bytes > BACKLOG_BYTES_MAX
        is_over = self._local_node.loop.time() > self._held_at + HOLD_SECONDS
        if self._router.holds_clients and (is_over or not is_slowing):
            self._router.release_clients()
            self._local_node.resume_clients()
            await asyncio.sleep(RELEASE_SECONDS)
        if is_slowing:
            self._hold()
        await self._send(waiting)

    def _hold(self) -> None:
        if not self._router.holds_clients:
            self._router.hold_clients()
            self._held_at = self._local_node.loop.time()

    async def _send(self, waiting: DirtyKeys, is_final: bool = False) -> bool:
        """Send a chunk, and return whether the target has taken the slots with it."""
        local_node, attempt = self._local_node, self._attempt
        _check_data(local_node, self._loads)  # a snapshot skips entries, whose writes we would miss
        if self._router.joined.export is not attempt:
            raise TryAgain("the source has ended the attempt")

        with local_node.host.data_lock:
            chunk = chunks.take_chunk(self._router.store, waiting, self._touched)
        is_last = is_final and not waiting and self._edits.is_empty
        arguments = attempt.number, self._place, chunk, is_last
        await self._links.call(attempt.move.target, "put", *arguments)
        self._place, self._sent_at = self._place + 1, local_node.loop.time()
        return is_last
