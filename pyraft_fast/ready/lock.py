"""Holds a lock of the `Locks` machine for a block of code, in threads and coroutines.

    with Lock(node, "backup") as lock:                 # or: async with
        upload(data, token=lock.token)

This is no machine: it runs in the caller's process. Entering takes the lock under a random owner
name. A thread or task then renews the lease three times per lease, and leaving releases the lock.

We cannot know when exactly the cluster began a lease, only that it was after we asked. So we count
from the request. If we ask for 10 seconds at 0:00 and get the answer at 0:02, `is_held` is true
until 0:10, although the cluster may keep the lock for us until 0:12.

If entering fails or is cancelled, our `take` may have succeeded unseen, or still be on its way.
Others would then wait for a lock that nobody uses. So we *withdraw*, which releases the lock and
makes the cluster refuse a late `take`.
"""

import asyncio
import math
import os
import threading
import time
import uuid
from collections.abc import Coroutine
from contextlib import suppress
from typing import Any, Final

from pyraft_fast._runtime.platform import steady_seconds
from pyraft_fast.errors import (
    ClusterDown,
    CommandError,
    ConfigError,
    Loading,
    NoPerm,
    RaftException,
    TryAgain,
    Uncertain,
)
from pyraft_fast.ready.locks import Locks

TRANSIENT_ERRORS: Final = (ClusterDown, Loading, TryAgain, Uncertain)  # as during an election

# After these errors from `withdraw`, we try `release` instead. A node of release 0.6 lacks the
# command, and a user's permissions may not include it. TryAgain also means that `withdraw` has not
# run. We do not retry it, so `release` is our last chance to free the lock before its lease ends.
WITHDRAW_REFUSALS: Final = (CommandError, NoPerm, TryAgain)
RETRY_SECONDS: Final = 0.1
CLEANUP_SECONDS: Final = 1.0  # how long a cancelled task waits for its lock to be freed

_cleanups: Final[set[asyncio.Task[None]]] = set()  # asyncio keeps only weak references to tasks


class NotFree(RaftException, TimeoutError):
    """The lock did not become free within the wait time."""


# We judge by our own count of the lease, so the cluster may in fact still have held the lock for
# us. A forked child that leaves its parent's block gets this error too.
class LockLost(RaftException):
    """The lease expired before the block ended, so someone else may have held the lock."""


class Lock:
    """Holds the lock `name` for a block of code, and renews its lease until the block exits.

    `cluster` is a node or a client. Raises NotFree if the lock is not free within `wait` seconds
    (None waits forever). Raises LockLost at the end of the block if the lease could not be renewed
    in time. Long-running work can check `is_held`. A process that is forked inside the block does
    not hold the lock.

    `token` is the fencing token. A task that is cancelled frees its lock. Callers on the same node
    get the lock in the order in which they asked, but between nodes a later one can get it first.

    The lease does not run out while the cluster is unavailable. It does if all hosts are paused.
    """

    def __init__(
        self, cluster: Any, name: str, lease: float = 10, wait: float | None = None
    ) -> None:
        if not lease > 0:
            raise ConfigError(f"a lease must be longer than 0 seconds, not {lease!r}")

        self._in_use = threading.Lock()
        self._pid = os.getpid()  # of the process that `_in_use` and `_owner` belong to
        self.name = name
        self.lease = lease
        self.wait = wait
        self.token = 0  # higher than that of any earlier holder
        self._cluster = cluster
        self._locks: Any = None  # set on entry
        self._owner = ""  # unique for each block

        # These three times are on the local steady clock.
        self._asked_at = 0.0  # when the latest `take` was sent
        self._held_until = 0.0
        self._wait_deadline = 0.0

        self._is_acquired = False  # we have the lock, with a lease fresh enough to begin the block
        self._was_uncertain = False  # a `take` has failed in a way that left its outcome open
        self._ended = threading.Event()
        self._renewing: asyncio.Task[None] | None = None

    @property
    def is_held(self) -> bool:
        """Whether the lease is certain to be valid now."""
        return steady_seconds() < self._held_until and not self._is_inherited

    @property
    def _is_inherited(self) -> bool:
        """Whether this object was copied by a fork, so that its lock belongs to the parent."""
        return self._pid != os.getpid()

    # For threads

    def __enter__(self) -> Lock:
        # We need blocking calls. A node has them under `sync`, and a Client has no others. An
        # AsyncClient has none, and is the only one with `__aenter__` but no `sync`.
        if hasattr(type(self._cluster), "__aenter__") and not hasattr(self._cluster, "sync"):
            raise TypeError("this client is for coroutines: write `async with Lock(...)`")
        self._begin(getattr(self._cluster, "sync", self._cluster))
        try:
            while not self._is_acquired:
                try:
                    self._record_token(self._take())
                except TRANSIENT_ERRORS as error:
                    time.sleep(self._retry_delay(error))
        except BaseException as error:
            try:
                if self._may_be_taken(error):
                    self._withdraw()
            finally:
                self._end()
            raise

        # Each block gets its own event, because the previous block's thread may still be running.
        self._ended = threading.Event()
        threading.Thread(target=self._renew, args=[self._ended], daemon=True).start()
        return self

    def _renew(self, ended: threading.Event) -> None:
        """Renew the lease until `ended` is set. After an error, the next try comes sooner."""
        pause = self.lease / 3
        while not ended.wait(pause):
            asked = steady_seconds()
            pause = min(RETRY_SECONDS, self.lease / 3)
            with suppress(RaftException):
                is_renewed = self._locks.renew(self.name, self._owner, self.lease)
                if not ended.is_set():  # or else `_held_until` may belong to the next block
                    self._record_renewal(is_renewed, asked)
                pause = self.lease / 3

    def __exit__(self, kind: Any, error: Any, trace: Any) -> None:
        self._ended.set()
        was_held = self.is_held
        try:
            if not self._is_inherited:
                with suppress(RaftException):  # the lease expires anyway
                    self._locks.release(self.name, self._owner)
        finally:
            self._end()
        if not was_held and kind is None:
            raise self._lost_error()

    def _withdraw(self) -> None:
        with suppress(RaftException):
            try:
                self._locks.withdraw(self.name, self._owner)
            except WITHDRAW_REFUSALS:
                self._locks.release(self.name, self._owner)

    # For coroutines

    async def __aenter__(self) -> Lock:
        self._begin(self._cluster)
        try:
            while not self._is_acquired:
                try:
                    self._record_token(await self._take())
                except TRANSIENT_ERRORS as error:
                    await asyncio.sleep(self._retry_delay(error))
        except BaseException as error:
            try:
                if self._may_be_taken(error):
                    await _run_to_end(self._withdraw_in_loop(self._owner), CLEANUP_SECONDS)
            finally:
                self._end()
            raise
        self._renewing = asyncio.create_task(self._renew_in_loop())
        return self

    async def _renew_in_loop(self) -> None:
        pause = self.lease / 3
        while True:
            await asyncio.sleep(pause)
            asked = steady_seconds()
            pause = min(RETRY_SECONDS, self.lease / 3)
            with suppress(RaftException):
                # Unlike the thread, this task is cancelled when its block ends, so it needs no
                # `ended`.
                is_renewed = await self._locks.renew(self.name, self._owner, self.lease)
                self._record_renewal(is_renewed, asked)
                pause = self.lease / 3

    async def __aexit__(self, kind: Any, error: Any, trace: Any) -> None:
        if self._renewing is not None:
            self._renewing.cancel()
        was_held = self.is_held
        # A cancelled task must end promptly even if the cluster is down, so it waits only briefly.
        # The release then goes on in the background.
        seconds = CLEANUP_SECONDS if isinstance(error, asyncio.CancelledError) else None
        try:
            if not self._is_inherited:
                await _run_to_end(self._release_in_loop(self._owner), seconds)
        finally:
            self._end()
        if not was_held and kind is None:
            raise self._lost_error()

    # These two take `owner` as an argument, because they may go on after `_end` has cleared it.
    async def _release_in_loop(self, owner: str) -> None:
        with suppress(RaftException):  # the lease expires anyway
            await self._locks.release(self.name, owner)

    async def _withdraw_in_loop(self, owner: str) -> None:
        with suppress(RaftException):
            try:
                await self._locks.withdraw(self.name, owner)
            except WITHDRAW_REFUSALS:
                await self._locks.release(self.name, owner)

    # For both

    def _begin(self, cluster: Any) -> None:
        """Reset the state for a new block. Raises RuntimeError if another block is using it."""
        locks = cluster[Locks]
        # A fork may have copied `_in_use` while a block of the parent held it. The child starts
        # afresh, and competes for the lock under an owner name of its own.
        if self._is_inherited:
            self._in_use = threading.Lock()
            self._held_until = 0.0
            self._pid = os.getpid()
        if not self._in_use.acquire(blocking=False):
            raise RuntimeError(f"lock {self.name!r} is in use: make a Lock for each block of code")

        self._locks = locks
        self._owner = uuid.uuid4().hex
        self.token = 0
        self._is_acquired = self._was_uncertain = False
        self._wait_deadline = math.inf if self.wait is None else steady_seconds() + self.wait

    def _take(self) -> Any:
        """Ask for the lock. Returns a token or None; under `async with`, an awaitable for that."""
        self._asked_at = steady_seconds()
        wait = None if self.wait is None else max(0, self._wait_deadline - self._asked_at)
        # This is safe to repeat after a lost answer. An owner that already holds the lock gets the
        # same token and a fresh lease.
        return self._locks.take(self.name, self._owner, self.lease, wait)

    def _record_token(self, token: int | None) -> None:
        """Record the answer to a `take`. Raises NotFree if that is None."""
        if token is None:
            raise NotFree(f"lock {self.name!r} was not free within {self.wait} s")

        # We count the lease from when we asked, so after a long wait little of it may be left. We
        # then leave `_is_acquired` False, and the entry loop calls `take` again, which gives us a
        # fresh lease at once. If that returns the same token, we accept it however long it took, or
        # a slow network would keep us asking forever.
        is_quick = steady_seconds() < self._asked_at + self.lease / 3
        self._is_acquired = is_quick or token == self.token
        self.token = token
        self._held_until = self._asked_at + self.lease

    def _record_renewal(self, is_renewed: bool, asked_at: float) -> None:
        # A refusal proves that the lock is gone, as after a release by an operator.
        self._held_until = asked_at + self.lease if is_renewed else 0.0

    def _retry_delay(self, error: RaftException) -> float:
        """Return the delay before the next `take`, or raise `error` if the wait is over."""
        if isinstance(error, Uncertain):
            self._was_uncertain = True
        if steady_seconds() > self._wait_deadline:
            raise error
        return RETRY_SECONDS

    def _may_be_taken(self, error: BaseException) -> bool:
        """Whether the cluster may have given us the lock, or may yet, although entering failed."""
        if isinstance(error, GeneratorExit):  # the event loop is gone, so nothing can be sent
            return False
        # NotFree is a definite refusal, but only of the last `take`.
        return self._was_uncertain or not isinstance(error, NotFree)

    def _end(self) -> None:
        self._owner = ""
        self._held_until = 0.0
        self._in_use.release()

    def _lost_error(self) -> LockLost:
        if self._is_inherited:
            return LockLost(f"lock {self.name!r} belongs to the process that forked this one")
        return LockLost(f"lock {self.name!r} was not renewed within {self.lease} s")


async def _run_to_end(cleanup: Coroutine[Any, Any, None], seconds: float | None) -> None:
    """Wait up to `seconds` for `cleanup`. It goes on even if the calling task is cancelled."""
    task = asyncio.create_task(cleanup)
    _cleanups.add(task)
    task.add_done_callback(_cleanups.discard)
    await asyncio.wait([task], timeout=seconds)
