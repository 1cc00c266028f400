"""Replaces a leader whose serving process hangs, since machines' writes have to pass it.

A follower whose batch makes no progress for 0.3 s sends the leader a note. If 0.6 s more pass
without a reply, it asks for the leadership. While a write is merely slow, a thread on its node
keeps sending notes, so the write is not started elsewhere and its caller does not time out.

A write that blocks that thread too, or never ends, could hang one leader after another. So nodes
are more patient after a takeover, and a batch whose callers have timed out is never run again.
"""

from __future__ import annotations

import asyncio
import contextlib
import threading
from collections.abc import Callable
from typing import Final, Protocol

from pyraft_fast._ipc.pipe import RoleStatus
from pyraft_fast._ipc.system import System
from pyraft_fast._serialization import packb
from pyraft_fast._server.replica.propose import Proposer

# Sweeps are counted instead of seconds, so that this node's own pauses blame nobody else.
PROBE_SWEEPS: Final = 6
TAKEOVER_SWEEPS: Final = 18
RESEND_SWEEPS: Final = 24  # without progress at a leader that replies; doubled each time
WARY_SECONDS: Final = 5.0  # after a takeover, in which the next one takes three times as long
BUSY_SECONDS: Final = 0.25  # between the notes during a slow write
WRITE_SECONDS_MAX: Final = 60.0  # after which a slow write counts as a hang
REST_SECONDS: Final = 5.0  # without a write, before the thread ends
PROBE, ALIVE, BUSY, TAKEOVER = NOTES = [packb(["stage", 0, number]) for number in range(4)]


class TakeoverOwner(Protocol):
    """The shard, as its takeover sees it."""

    role: RoleStatus

    def send_note(self, nid: str, note: bytes) -> None: ...
    def may_compute(self) -> bool: ...
    def has_stage(self, nid: str) -> bool: ...
    def take_over(self) -> None: ...


class Takeover:
    """Watches the leader, and vouches for this node. `on_busy`: another node is computing."""

    def __init__(
        self, loop: asyncio.AbstractEventLoop, proposer: Proposer, owner: TakeoverOwner,
        system: System, on_busy: Callable[[], None],
    ) -> None:  # fmt: skip
        self._loop = loop
        self._proposer = proposer
        self._owner = owner
        self._system = system
        self._on_busy = on_busy
        self._watched = (0, 0)  # the term, and the oldest pending batch
        self._silent = self._stuck = 0  # sweeps
        self._resend_at = RESEND_SWEEPS
        self._wary_until = 0.0
        self._lock = threading.Lock()  # the thread sends only while the loop runs a write
        self._began = self._ended = 0.0
        self._has_thread = False

    def sweep(self) -> None:
        """Check on this node's batches. Call it regularly while any are pending."""
        role = self._owner.role
        watched = role.term, self._proposer.oldest_staged
        if watched != self._watched or not (watched[1] and role.serving):
            self._watched, self._silent, self._stuck, self._resend_at = watched, 0, 0, RESEND_SWEEPS
            return
        self._stuck += 1
        if self._stuck == self._resend_at:
            self._resend_at *= 2
            self._proposer.resend()
        if not self._owner.has_stage(role.leader_nid):
            return
        self._silent += 1
        if self._silent % PROBE_SWEEPS == 0:
            self._owner.send_note(role.leader_nid, PROBE)
        if self._silent >= TAKEOVER_SWEEPS * (3 if self._loop.time() < self._wary_until else 1):
            self._silent, self._wary_until = 0, self._loop.time() + WARY_SECONDS
            self._owner.send_note("", TAKEOVER)
            self._owner.take_over()

    def receive(self, nid: str, note: bytes) -> bool:
        """Handle a note from another node. Returns False if it is about something else."""
        if note == PROBE and self._owner.may_compute():  # it cannot while it loads a snapshot
            self._owner.send_note(nid, ALIVE)
        elif note == TAKEOVER:
            self._wary_until = self._loop.time() + WARY_SECONDS
        elif note == BUSY:
            self._silent = self._stuck = 0
            self._proposer.restart_timeouts()
            self._on_busy()
        elif note == ALIVE and nid == self._owner.role.leader_nid:
            self._silent = 0
        return note in NOTES

    def computing(self, is_so: bool) -> None:
        """The loop begins or stops to run writes."""
        now = self._system.monotonic()
        with self._lock:
            is_slow = not is_so and now - self._began > BUSY_SECONDS
            self._began, self._ended = now if is_so else 0.0, now
            needs_thread, self._has_thread = not self._has_thread, True
        if is_slow:
            self._proposer.restart_timeouts()
        if needs_thread:
            with contextlib.suppress(RuntimeError):  # the interpreter is exiting
                self._system.start_ticker(self._vouch, BUSY_SECONDS)

    def _vouch(self) -> bool:
        """Runs in the thread. Returns whether that is still needed."""
        now = self._system.monotonic()
        with self._lock:
            if self._began and BUSY_SECONDS <= now - self._began < WRITE_SECONDS_MAX:
                self._owner.send_note("", BUSY)
            self._has_thread = bool(self._began) or now - self._ended < REST_SECONDS
            return self._has_thread
