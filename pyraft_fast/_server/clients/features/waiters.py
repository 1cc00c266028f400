"""Blocking commands: their callers wait at this node until a key has something for them.

A caller joins the queue of each key that it named. When an entry touches the key, waiting commands
run again. Commands that consume elements are woken oldest first, one per element; all others are
woken together. A caller that finds nothing keeps its place. Waiting needs no log entry and no
polling: only an attempt that is expected to take something goes through the log.

If a caller disconnects while an element is being taken for it, the element is put back. A caller
in this process that stops waiting may ask again (see `Future`), so its waiter is only set aside.

Each run of the command is an *attempt*. A handler that finds nothing returns a `Wait`:

    A: BLPOP jobs 0     attempt 1 returns a Wait, and A is *parked* under "jobs"
    B: RPUSH jobs x     the entry touches "jobs", so attempt 2 is proposed
                        attempt 2 is applied, and A gets x

Unlike in Redis, time passes during attempt 2. A client of another node may take x first, or A may
time out or disconnect. `Waits._tried` deals with those cases. If B has pipelined a further command,
attempt 2 is proposed ahead of that one (`fills`).

A client's pop that finds an element at once needs none of this, and gets no `Waiter` unless that
turns out to be wrong (`FirstAttempt`).

A write is tried as a no-op, without the log, while its command's `noop_score` is high enough. We
set that score to steer each attempt.
"""

import asyncio
import contextlib
from collections import deque
from collections.abc import Callable, Hashable, Iterable, Mapping
from itertools import filterfalse, islice
from operator import attrgetter
from typing import TYPE_CHECKING, Any, Final
from weakref import WeakSet

from pyraft_fast._commands.blocking import Wait
from pyraft_fast._commands.declarations import Source
from pyraft_fast._commands.envelope import make_envelope, session_name, unwrapped, wrap
from pyraft_fast._commands.machine_call import with_words
from pyraft_fast._commands.signed_names import without_signature
from pyraft_fast._native._keyspace import Keyspace
from pyraft_fast._native._raw_text import decode_raw, has_raw
from pyraft_fast._output.loggers import get_logger
from pyraft_fast._server.clients.connections.connection import (
    FirstAttempt,
    connections_of,
    kept_answer,
)
from pyraft_fast._server.clients.connections.parked import ParkedReply
from pyraft_fast._server.clients.features.fills import FILLS, Fill, fills_of
from pyraft_fast._server.clients.program.calls import Call
from pyraft_fast._server.dispatch.bound_command import BoundCommand, fail
from pyraft_fast._server.reads.reader import NOOP_SCORE_MIN
from pyraft_fast._store.targets import database_of
from pyraft_fast._store.words import Words
from pyraft_fast.errors import (
    SURELY_NOT,
    ClusterDown,
    Forgotten,
    Moved,
    RaftException,
    TryAgain,
    Uncertain,
    WrongType,
)
from pyraft_fast.future import Future
from pyraft_fast.protocol._answers import RawReply

if TYPE_CHECKING:
    from pyraft_fast._server.clients.front import Front
    from pyraft_fast._store.store import Store

logger = get_logger(__name__)

type Keys = Mapping[int, Iterable[Any]]  # by database
# A key's waiters, oldest first. Consumers of the same elements share a queue (`Wait.share`).
# Waiters that consume nothing are under None.
type Queues = dict[tuple[Any] | None, dict[Waiter, None]]
STARTS_PER_TURN: Final = 32  # so that other clients are served while thousands begin to wait
RETRY_SECONDS: Final = 0.1  # before we retry an attempt that was refused
PUT_BACK_MS: Final = 3_600_000  # how long we try to put an element back
# A client that ends its input later than this after its command has lost patience, and is gone.
HALF_CLOSE_SECONDS: Final = 0.25
NOT_DISMISSED: Final = sentinel("NOT_DISMISSED")


class Waiter(ParkedReply):
    """A blocked caller, and the future of its answer.

    From `Future` it has its words (`cmd`), its target (`worker_offset`) and `is_paused`. That is
    True while a Python caller has stopped waiting, as after a timeout of its own, but may ask
    again. `Future` calls `_pause_changed` when that changes, and `_put_back` if nobody wants the
    answer.
    """

    __slots__ = (
        "__weakref__",
        "born",
        "command",
        "database",
        "has_missed",
        "has_resumed",
        "is_built_in",
        "is_for_connection",
        "is_trying",
        "keys",
        "last_answer",
        "outlasts_outages",
        "timer",
        "wait",
        "waits",
    )  # fmt: skip

    def __init__(
        self, waits: Waits, command: BoundCommand, words: Words, target: int, now: float
    ) -> None:
        super().__init__(words, target)
        self.waits = waits
        self.command = command
        self.database = database_of(target)
        self.born = now
        self.keys: tuple[Any, ...] = ()
        self.otherwise: Any = None
        self.wait: Wait | None = None  # returned by its command when it found nothing
        self.is_trying = False  # an attempt is in flight
        self.last_answer: object = NOT_DISMISSED  # from `dismiss`, if the attempt finds nothing
        self.has_missed = False  # a key was touched during the attempt
        self.has_resumed = False  # its caller polls, and so will come for the answer
        self.is_for_connection = False  # the answer goes to a socket, and may stay raw
        self.is_built_in = False  # its `wait` runs none of the program's code
        # If set, it may wait even though its first attempt gets CLUSTERDOWN. A connection sets this
        # for a client that takes us for a single Redis server, and does not expect that error.
        self.outlasts_outages = False
        self.timer: asyncio.TimerHandle | None = None

    def words(self) -> list[Any]:
        """Its command, in a list that an attempt may change. A call keeps its source and trace."""
        return with_words(self.cmd, list(self.cmd))

    def leave(self, answer: object) -> None:
        self.waits.end(self, answer)

    def dismiss(self, answer: object) -> None:
        self.waits.dismiss(self, answer)

    def end_input(self, answer: object) -> None:
        """Let the first attempt finish, unless the client has given up on it."""
        if self.wait is not None:
            self.leave(answer)
        elif self.last_answer is NOT_DISMISSED:
            if self.waits.loop.time() < self.born + HALF_CLOSE_SECONDS:
                self.last_answer = answer
            else:
                self.leave(answer)

    def expect_connection(self) -> None:
        self.is_for_connection = True

    def outlast_outages(self) -> None:
        self.outlasts_outages = True

    def abandon(self) -> None:
        """Cancel the wait. Safe to call from any thread."""
        with contextlib.suppress(RuntimeError):  # a closed loop has no waiters
            self.waits.post(self.leave, None)

    def done(self) -> bool:
        """Whether it has its answer. Asking does not resume it: only its caller can do that."""
        return self._done

    def _pause_changed(self) -> None:
        waits = self.waits
        try:
            waits.post(waits.pause if self.is_paused else waits.resume, self)
        except RuntimeError:
            self.set(TryAgain("the node is not running; the command was not executed"))

    def _put_back(self) -> bool:
        """Return the elements in an unclaimed answer to their key. False if that is impossible."""
        if not self.can_give_back(self.value):
            return False
        try:
            self.waits.post(self.waits.give_back, self, self.value)
        except RuntimeError:
            return False
        return True

    def can_give_back(self, answer: object) -> bool:
        """Whether an answer holds elements that its command knows how to put back."""
        if answer is None or answer is self.otherwise or isinstance(answer, BaseException):
            return False
        return self.command.spec.blocking.give_back is not None


class WaiterCall(Call):
    """One run of a waiter's command."""

    __slots__ = ("is_ahead", "is_taken_over", "promised", "waiter")

    waiter: Waiter
    is_ahead: bool  # it was proposed before the write that is to serve it had run
    is_taken_over: bool  # it began as a `FirstAttempt`
    promised: tuple[Any, ...]  # its keys in `Front.promised`

    def deliver(self, value: object, source: object) -> None:
        """Park at once, so that no later entry can touch the keys unnoticed."""
        if isinstance(value, Wait):
            self.waiter.waits.park(self.waiter, value)
        if self.waiter.is_for_connection:
            self.value = kept_answer(value)
        else:
            super().deliver(value, source)

    def answer(self, value: object) -> None:
        """A reply in RESP stays as it is, since the waiter may belong to a connection."""
        if type(value) is RawReply or has_raw(value):
            self.future.set(value)
        else:
            super().answer(value)


class Waits:
    """All blocked callers of this node. Loop thread only, except for `post`."""

    def __init__(self, loop: asyncio.AbstractEventLoop, front: Front) -> None:
        self.loop = loop
        self._front = front
        # Waiters by database and key. Stores check here whether a changed key matters.
        self._queues: dict[int, dict[Any, Queues]] = {}
        self.put_back_elsewhere: Callable[[Any, int], Future] | None = None  # in another group
        self.waiters: dict[Waiter, None] = {}
        self._paused: WeakSet[Waiter] = WeakSet()  # only their callers' futures keep them
        self.starting: deque[Waiter] = deque()  # their first attempt is yet to start
        self._starts = 0  # in this turn
        self._put_backs = 0
        self.posted: deque[None] = deque()  # one item per call that the loop has yet to run

    def forward_with(self, put_back: Callable[[Any, int], Future] | None) -> None:
        self.put_back_elsewhere = put_back

    def post(self, function: Callable[..., object], *given: object) -> None:
        """Schedule a function on the loop, from any thread. Raises RuntimeError if it is closed.

        While `posted` is not empty, no write bypasses the loop (`NodeService.send_direct`).
        Otherwise a job that is added just after a wait was cancelled could still go to that waiter.
        """

        def run() -> None:
            try:
                function(*given)
            finally:
                self.posted.pop()

        self.posted.append(None)
        self.loop.call_soon_threadsafe(run)

    @property
    def awaited(self) -> Keys:
        """A live view of the keys that have waiters."""
        return self._queues

    def count_parked(self) -> int:
        """Count the waiters whose first attempt has found nothing. Any thread may ask."""
        return sum(waiter.wait is not None for waiter in list(self.waiters))

    def begin(self, command: BoundCommand, words: Words, target: int) -> Future:
        """Run a command that may wait; the future gets its answer."""
        waiter = self._new_waiter(command, words, target, self.loop.time())
        self.starting.append(waiter)
        self._start_some()
        return waiter

    def take_over(self, command: BoundCommand, words: Words, born: float) -> WaiterCall:
        """Build the waiter of a `FirstAttempt`, and return the call that must get its result."""
        waiter = self._new_waiter(command, words, command.target, born)
        attempt = self._new_attempt(waiter, waiter.words())
        attempt.is_taken_over = True
        self._front.calls.adopt(attempt)
        return attempt

    def _take_over_all(self) -> None:
        for client in connections_of(self._front).values():
            if isinstance(client.state.parked, FirstAttempt):
                client.state.parked.hand_over()

    def _new_waiter(self, command: BoundCommand, words: Words, target: int, born: float) -> Waiter:
        waiter = Waiter(self, command, words, target, born)
        self.waiters[waiter] = None
        self._queues.setdefault(waiter.database, {})  # watch this database from now on
        return waiter

    def _start_some(self) -> None:
        while self.starting and self._starts < STARTS_PER_TURN:
            if not self._starts:
                self.loop.call_soon(self._next_turn)
            self._starts += 1
            waiter = self.starting.popleft()

            # Try the command on the local data. We set the lowest score at which a write is treated
            # as a no-op. If the sample finds nothing, the score holds, and the first attempt needs
            # no log entry. If it finds an element, the score drops, and the attempt goes straight
            # to the log.
            waiter.command.noop_score = NOOP_SCORE_MIN
            self._front.reader.sample_noop(waiter.command, waiter.words())
            self._try(waiter)

    def _next_turn(self) -> None:
        self._starts = 0
        self._start_some()

    def _words(self, waiter: Waiter) -> Any:
        """The words of the next attempt; None if there is nothing to try."""
        revise = None if waiter.wait is None else waiter.wait.revise
        # `revise` understands only the words of the built-in command that made the `Wait`. A
        # program's handler may return such a `Wait` too, but its words are different.
        is_ours = waiter.command.spec.source is Source.BUILT_IN
        if revise is None or self._front.gate.loading or not is_ours:
            return waiter.words()
        try:
            return revise(waiter.words(), self._store(waiter.database).data.live)
        except RaftException as error:
            self.end(waiter, error)
            return None

    def _try(self, waiter: Waiter, is_ahead: bool = False) -> None:
        """Start an attempt. If one is in flight, only note that another may be needed."""
        if waiter.is_trying or waiter not in self.waiters:
            waiter.has_missed = True
            return
        words = self._words(waiter)
        if words is None:
            return

        attempt = self._new_attempt(waiter, words)
        attempt.is_ahead = is_ahead
        if is_ahead:
            self._front.proposer.follow(attempt)  # so that even a read runs at this very place
        if waiter.wait is not None and waiter.wait.takes:
            # We expect an element, so the attempt goes straight to the log. Meanwhile, `promised`
            # makes clients' reads of these keys run behind the attempt. Otherwise an LLEN right
            # after RPUSH would count the element that this waiter is about to get.
            waiter.command.noop_score = 0
            attempt.promised = waiter.keys
            for key in waiter.keys:
                self._front.promised[key] = self._front.promised.get(key, 0) + 1
        self._front.calls.resume(attempt, waiter.command)

    def _new_attempt(self, waiter: Waiter, words: Any) -> WaiterCall:
        """Make the call for a waiter's next attempt, whose result goes to `_tried`."""
        waiter.is_trying = True
        attempt = WaiterCall(words, waiter.worker_offset, Future(words))
        attempt.waiter = waiter
        attempt.is_ahead = attempt.is_taken_over = False
        attempt.promised = ()

        def tried(done: Future) -> None:
            try:
                self._tried(attempt, done.value)
            except Exception as error:  # a future would only log it, and the caller wait for ever
                self.loop.call_soon(fail, error, None, words)  # raises it, which halts the node

        attempt.future.add_serving_callback(tried)
        return attempt

    def _tried(self, attempt: WaiterCall, value: object) -> None:
        """Act on the result of an attempt: answer the caller, or let it go on waiting.

        `value` is a `Wait`, an answer or an error. A waiter has `keys` only once it has been
        parked.
        """
        waiter = attempt.waiter
        waiter.is_trying = False
        self._release_promised(attempt)

        if isinstance(value, WrongType) and (
            attempt.is_ahead or self._words(waiter) != attempt.words
        ):
            # A key changed its type while the attempt was in flight. Try again with revised words.
            value = waiter.wait
            waiter.has_missed = True
        if isinstance(value, ClusterDown) and waiter.outlasts_outages and not waiter.keys:
            self._park_unconfirmed(waiter)

        # A refused attempt has left its element in the key. Wake the queue again later, so that
        # another waiter gets the element if this one leaves before its retry.
        if isinstance(value, SURELY_NOT) and waiter.keys:
            self.loop.call_later(RETRY_SECONDS, self.touched, {waiter.database: waiter.keys})

        # If nothing was taken, a postponed dismissal takes effect, or else the wait goes on.
        if isinstance(value, (Wait, *SURELY_NOT)) and waiter.last_answer is not NOT_DISMISSED:
            self.end(waiter, waiter.last_answer)
            return
        # `deliver` has parked it. `pause` acts only if its caller has stopped waiting meanwhile.
        if isinstance(value, Wait):
            self.pause(waiter)
            if waiter.has_missed:  # a key was touched between `park` and now
                self._try(waiter)
            elif attempt.is_taken_over:  # the rest of its entry may have run without tracking
                self.touched({waiter.database: waiter.keys})
            return
        if isinstance(value, SURELY_NOT) and waiter.keys:
            self.loop.call_later(RETRY_SECONDS, self._try, waiter)  # it keeps waiting
            self.pause(waiter)
            return

        # The result is final. If nobody is there to receive it, its elements go back. That includes
        # a paused caller, unless it has come back before: it then polls, and will ask again.
        is_gone = waiter.done()
        keys = waiter.keys
        if waiter.is_paused and not waiter.has_resumed and waiter.can_give_back(value):
            is_gone = True
            self._set_aside(waiter)
        else:
            self.end(waiter, value)
        if is_gone and not isinstance(value, BaseException):
            self.give_back(waiter, value)
        self.touched({waiter.database: keys})  # there may be more for the next one

    def _release_promised(self, attempt: WaiterCall) -> None:
        promised = self._front.promised
        for key in attempt.promised:
            promised[key] -= 1
            if not promised[key]:
                del promised[key]

    def _park_unconfirmed(self, waiter: Waiter) -> None:
        """Park a new caller during an outage, if our possibly stale data have nothing for it.

        That is safe, because waiting tells it nothing, and entries that we have missed will wake
        it.
        """
        if self._front.gate.unavailable() is None:
            answer = self._front.reader.sample_noop(waiter.command, waiter.words())
            if isinstance(answer, Wait):
                self.park(waiter, answer)

    def pause(self, waiter: Waiter) -> None:
        """Set a waiter aside if its caller has stopped waiting. An attempt finishes first."""
        if waiter.is_paused and not waiter.is_trying:
            self._set_aside(waiter)

    def _set_aside(self, waiter: Waiter) -> None:
        """Take a waiter out of all queues without answering it, until `resume`."""
        if waiter in self.waiters:
            self._remove(waiter)
            waiter.keys = ()
            waiter.wait = None
            self._paused.add(waiter)

    def resume(self, waiter: Waiter) -> None:
        """Try again for a caller that is back. Its timeout still counts from the call."""
        waiter.has_resumed = True
        if waiter in self._paused and not waiter.done():
            self._paused.remove(waiter)
            self.waiters[waiter] = None
            self._try(waiter)

    def give_back(self, waiter: Waiter, value: object) -> None:
        """Put back the elements that were taken for a caller that has gone."""
        words_of = waiter.command.spec.blocking.give_back
        if words_of is None:
            return
        target = waiter.worker_offset
        for words in words_of(without_signature(waiter.cmd), decode_raw(value)):
            # Further tables of handlers have no RAFT.ONCE.
            self._put_back(words if target > 0 else wrap(self._new_envelope(), words), target)

    def _new_envelope(self) -> Words:
        """An envelope with a session that no other write has, on any node or after a restart."""
        self._put_backs += 1
        now_ms = self._front.read_queue.clock_ms
        name = f"put-back {self._front.host.nid} {now_ms} {self._put_backs}"
        return make_envelope(session_name(name, keeps_types=True), 1, now_ms + PUT_BACK_MS)

    def _put_back(self, words: Any, target: int) -> None:
        """Write an element back. We have the only copy, so retry for as long as the node runs.

        The envelope keeps a retry from adding it twice. `write_last` skips the gate, so the first
        try is made even while the node stops.
        """
        call = Call(words, target, Future(words))
        call.future.add_serving_callback(lambda done: self._was_put_back(words, target, done.value))
        self._front.calls.write_last(call)

    def _was_put_back(self, words: Words, target: int, value: object) -> None:
        command = unwrapped(words)
        if type(value) is RawReply:  # RAFT.ONCE has stored an error
            value = value.error
        is_unknown = isinstance(value, Uncertain) and not isinstance(value, Forgotten)
        may_retry = isinstance(value, SURELY_NOT) or (is_unknown and command is not words)
        if isinstance(value, Moved) and self.put_back_elsewhere is not None:
            forwarded = self.put_back_elsewhere(command, target)
            forwarded.add_serving_callback(lambda done: _warn_if_lost(command, done.value))
        elif may_retry and self._front.gate.closed is None:
            self.loop.call_later(RETRY_SECONDS, self._put_back, words, target)
        else:
            _warn_if_lost(command, value)

    def park(self, waiter: Waiter, wait: Wait) -> None:
        """Queue a waiter under its keys, after its command has found nothing."""
        waiter.has_missed = False
        if waiter.keys or waiter.done():
            return  # it has kept its place, or does not need one any more

        waiter.keys = wait.keys
        waiter.otherwise = wait.otherwise
        waiter.wait = wait
        # `waiter.command` may be RAFT.ONCE, whereas the `Wait` comes from the command inside.
        command = self._front.dispatch_table.find_at(waiter.worker_offset, unwrapped(waiter.cmd)[0])
        waiter.is_built_in = command is not None and command.spec.is_built_in
        if wait.words is not None:
            waiter.cmd = with_words(waiter.cmd, list(wait.words))

        queues = self._queues[waiter.database]
        for key in wait.keys:
            queues.setdefault(key, {}).setdefault(_group_of(wait), {})[waiter] = None
        if wait.seconds is not None:
            at = waiter.born + wait.seconds
            waiter.timer = self.loop.call_at(at, self.dismiss, waiter, wait.otherwise)

    def end(self, waiter: Waiter, answer: object) -> None:
        """Give a waiter its answer, if it has none."""
        self._remove(waiter)
        waiter.set(answer)

    def _remove(self, waiter: Waiter) -> None:
        self.waiters.pop(waiter, None)
        if waiter.timer is not None:
            waiter.timer.cancel()
        # `end` may run twice for one waiter, which has then left its queues the first time.
        if waiter.wait is not None and not waiter.done():
            self._leave(waiter, self._queues[waiter.database], _group_of(waiter.wait))

    def _leave(self, waiter: Waiter, queues: dict[Any, Queues], group: tuple[Any] | None) -> None:
        for key in waiter.keys:
            del queues[key][group][waiter]
            if not queues[key][group]:
                del queues[key][group]
            if not queues[key]:
                del queues[key]

    def dismiss(self, waiter: Waiter, answer: object) -> None:
        """End a wait with `answer`, unless a write that is under way for it finds something.

        That write may be in the log already. Its caller must not hear that there was no job.
        """
        if waiter.is_trying and waiter.command.write:
            waiter.last_answer = answer
        else:
            self.end(waiter, answer)

    def dismiss_clients(self, error: RaftException) -> int:
        """Answer blocked clients with `error`, close them, and return their number.

        Callers in this process keep waiting, since they have no other node to go to.
        """
        self._take_over_all()
        clients = connections_of(self._front).values()
        blocked = [
            (client, client.state.parked)
            for client in clients
            if isinstance(client.state.parked, Waiter)
        ]
        for client, waiter in blocked:
            client.close()
            self.dismiss(waiter, error)
        return len(blocked)

    def end_all(self, error: RaftException) -> None:
        """Dismiss all waiters."""
        self._take_over_all()
        for waiter in [*self.waiters, *self._paused]:
            self.dismiss(waiter, error)

    def start_tracking(self) -> None:
        """Start recording changes to keys that have waiters."""
        for database, queues in self._queues.items():
            self._store(database).tracker.listeners.ask(queues)

    def stop_tracking(self) -> Keys:
        """Stop recording, and return the keys that were touched."""
        hits = {}
        for database in self._queues:
            tracker = self._store(database).tracker
            tracker.listeners.ask(None)
            hits[database] = tracker.listeners.take_hits()
        return hits

    def _store(self, database: int) -> Store:
        return self._front.host.store.databases.enter(database)

    def touched(self, keys: Keys) -> None:
        """Wake the waiters of keys that may have changed."""
        with self._front.reader.read_queue.lock:  # machines' commands are tried on the data
            for database, names in keys.items():
                self._touched(database, names)

    def _touched(self, database: int, keys: Iterable[Hashable]) -> None:
        queues = self._queues[database]
        data = self._store(database).data
        for key in keys:
            if key not in queues:
                continue
            for group, queue in list(queues[key].items()):
                if group is None:
                    chosen = [waiter for waiter in queue if _capacity(waiter, key, data) > 0]
                else:  # wake only as many as there are elements
                    oldest = next(iter(queue))
                    count = max(0, _capacity(oldest, key, data))
                    chosen = list(islice(queue, count))
                for waiter in chosen:
                    if group is not None and waiter.command.write:
                        self._try(waiter)  # ahead of whatever the pushing client sends next
                    else:
                        self.loop.call_soon(self._try, waiter)

    def fills_of(self, command: BoundCommand, words: Words) -> list[Fill]:
        """List the awaited keys to which a write may add elements."""
        return fills_of(command, words, self._queues.get(database_of(command.target), ()))

    def serve_ahead(self, fills: list[Fill]) -> None:
        """Propose attempts right behind the writes in flight that may have something for them."""
        with self._front.reader.read_queue.lock:
            for target, key, elements in fills:  # a served BLMOVE adds its destination
                for group, queue in list(self._queues[database_of(target)].get(key, {}).items()):
                    idle = filterfalse(attrgetter("is_trying"), queue)
                    for waiter in list(islice(idle, None if group is None else elements)):
                        self._try(waiter, is_ahead=True)
                        if waiter.is_trying and waiter.command.name in FILLS:
                            fills += self.fills_of(waiter.command, waiter.cmd)

    def all_touched(self) -> None:
        """Check every waiter after a snapshot has replaced the data."""
        self.touched({database: list(queues) for database, queues in self._queues.items()})


def _warn_if_lost(words: Words, result: object) -> None:
    """Report a write that has failed to put an element back. The element itself may be secret."""
    if isinstance(result, BaseException):
        logger.warning(
            "an element may be lost: its caller has left, and %.200r did not put it back: %s",
            list(words[:2]),
            result,
        )


def _group_of(wait: Wait) -> tuple[Any] | None:
    """The key of a waiter's queue. The tuple tells a `share` of None from the readers' None."""
    return (wait.share,) if wait.takes else None


def _capacity(waiter: Waiter, key: Hashable, data: Keyspace) -> int:
    """Return how many callers like `waiter` the key's present value can satisfy."""
    # The program's `room` must not see raw strings, which `get` decodes and `live` does not.
    value = data.live(key) if waiter.is_built_in else data.get(key)
    try:
        return 0 if waiter.wait is None else int(waiter.wait.room(key, value))
    except BaseException:  # `room` may be the program's code; a needless attempt does no harm
        return 1
