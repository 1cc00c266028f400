"""RAFT.ONCE: a write that takes effect once, however often it comes and through whichever nodes.

Who gets no answer cannot know whether its write happened. So a client gives it a session and a
number, and sends it until it is answered. The log remembers the newest number of each session: the
write with that number is answered as it was before, and does nothing. The next number says that the
answer has arrived. So a session has one write under way; who wants several has several sessions.

A write that is sent again may also come late: when its client has given up, out of a connection
that stood still. So each has a time until which it may happen, by the log's clock.

An example: `RAFT.ONCE s 7 1700000030000 INCR n` reaches node 1, which dies. Node 2 gets the same
words a second later. If they are in the log from before, it answers what `INCR` answered then.

A session is known for an hour behind the time of its last write. So where none is known, a write
whose time is not over surely did not happen. Numbers are part of what digests compare, answers are
not: handlers may answer something else on each node, and whichever is known will do.
"""

from __future__ import annotations

import sys
from collections.abc import Callable
from functools import partial
from typing import TYPE_CHECKING, Any, Final

from pyraft_fast._resp import encode
from pyraft_fast.errors import (
    SURELY_NOT,
    CommandError,
    Forgotten,
    RaftException,
    TooLate,
    TryAgain,
)
from pyraft_fast.limits import ANSWER_BYTES_MAX, ANSWERS_BYTES_MAX, MIB, SESSIONS_MAX
from pyraft_fast.protocol.replies import Status
from pyraft_fast.worker.data.agreement import MACHINES_LEVEL, unpinned
from pyraft_fast.worker.records import OURS, WRITE, Commands
from pyraft_fast.worker.upgrading import early_pin
from pyraft_fast.worker.waiting import Wait
from pyraft_fast.worker.words import Words, arity_error, integer, positive

if TYPE_CHECKING:
    from pyraft_fast.worker.data.store import Store

COMMANDS: Final = Commands("cluster")

LEVEL: Final = 2  # of the agreement that has them
SESSIONS: Final = "sessions"  # the store with the newest number of each
ANSWERS: Final = "sessions.answers"  # and the one with the answers to these
NAME: Final = "raft.once"
END: Final = "raft.end"
CARRIED: Final = 4  # the place of the name of the write that it carries

MINUTE_MS: Final = 60_000
KNOWN_MS: Final = 60 * MINUTE_MS  # that a session is known behind the time of its last write
AHEAD_MS_MAX: Final = 24 * 60 * MINUTE_MS  # that this time may lie ahead
WAITED_MS: Final = 10_000  # that the log has for a write whose caller has waited
LOOK_BYTES: Final = 8 * MIB  # of answers, behind which it is looked at how much there is
SPELLINGS_MAX: Final = 4096  # of names, whose look-up is remembered


class Once:
    """The writes that came to one node by RAFT.ONCE; `execute` runs the one inside."""

    def __init__(self, store: Store, execute: Callable[[Any, Words], Any]) -> None:
        self._store = store  # database 0, which has the time
        self._databases = store.databases
        self._sessions = store.databases.enter(SESSIONS)
        self._answers = store.databases.enter(ANSWERS).data
        self._execute = execute
        self._written = 0  # bytes of answers since the last look
        self._known: dict[Any, tuple[int, int]] = {}  # writes, and how many words each takes
        self._agreement: Any = None  # by which these are writes
        store.changes.on_expired[SESSIONS] = self._expired

    def run(self, node: Any, words: Words) -> Any:
        """Of the log: run a write, or answer as it was answered before. Raises RaftException."""
        name, number, until_ms = str(words[1]), positive(words[2]), integer(words[3])
        answer = self.find(name, number, until_ms)
        if answer is not None:
            return answer
        least, most = self._limits_of(words[CARRIED])
        if not least < len(words) - CARRIED <= most:
            raise arity_error(str(words[CARRIED]).lower())
        now_ms, sessions = self._store.now_ms, self._sessions
        if until_ms > now_ms + AHEAD_MS_MAX:
            raise CommandError(
                f"the time of a write is at most {AHEAD_MS_MAX} ms ahead of RAFT.CLOCK"
            )
        if len(sessions.data) >= SESSIONS_MAX and name not in sessions.data:
            raise TryAgain(
                f"there are {SESSIONS_MAX:,} sessions of clients, which is the most: clients that "
                "are closed in order end theirs, all others end after an hour"
            )
        value = self._execute(node, words[CARRIED:])
        if isinstance(value, Wait):
            return again(value, words, now_ms)
        if isinstance(value, SURELY_NOT):
            return value
        if self._databases.is_noting:
            self._databases.change(SESSIONS, NAME, partial(_note, name, number, until_ms))
        else:
            _note(name, number, until_ms, sessions)
        node.store.notes.touch((NAME, name))  # it may wait at another node, too
        encoded = _encoded(value)
        self._keep(name, encoded)
        return {"bypass": encoded}

    def find(self, name: str, number: int, until_ms: int) -> Any:
        """The answer to a write that came before; None where it may happen now.

        Raises TooLate or Forgotten where it may not happen any more.
        """
        now_ms = self._store.now_ms
        newest = self._sessions.data.get(name)
        if newest is not None and self._sessions.deadlines.get(name, 0) <= now_ms:
            newest = None
        if newest is not None and number <= newest:
            answer = self._answers.get(name) if number == newest else None
            if answer is None:
                raise Forgotten(
                    f"write {number} of session {name} came again, and its answer is not known "
                    "any more"
                )
            return {"bypass": answer}
        late_ms = now_ms - until_ms
        if late_ms <= 0:
            return None
        what = f"write {number} of session {name} came {late_ms} ms too late"
        if newest is None and late_ms > KNOWN_MS:
            raise Forgotten(f"{what}, and nothing is known of that session any more")
        raise TooLate(f"{what}: it did not happen, and will not")

    def _limits_of(self, word: Any) -> tuple[int, int]:
        """How many words a write takes behind its name, on every node alike.

        Raises CommandError for what is no write.
        """
        agreement = self._store.agreement
        if agreement is not self._agreement:
            self._agreement = agreement
            self._known.clear()
        known = self._known.get(word)
        if known is not None:
            return known
        name = unpinned(str(word).lower())
        if agreement.level < MACHINES_LEVEL and name != str(word).lower():
            raise early_pin(agreement, str(word).lower())
        ours = OURS.get(name)
        if name in agreement.commands:  # of the program
            limits = 0, sys.maxsize
        elif ours is None or ours.kind != WRITE or name in (NAME, END):
            raise not_carried(name)
        else:
            limits = ours.least, sys.maxsize if ours.most < 0 else ours.most + 1
        if len(self._known) < SPELLINGS_MAX:
            self._known[word] = limits
        return limits

    def _keep(self, name: str, answer: bytes) -> None:
        """Keep an answer; the one before it has arrived."""
        answers, size = self._answers, len(answer)
        if size > ANSWER_BYTES_MAX:
            answers.pop(name, None)
            return
        answers[name] = answer
        self._written += size
        if self._written > LOOK_BYTES:
            self._written = 0
            if sum(map(len, answers.values())) > ANSWERS_BYTES_MAX:
                long = ANSWERS_BYTES_MAX // 2 // len(answers)
                for other in [one for one in answers if len(answers[one]) > long and one != name]:
                    del answers[other]

    def end(self, until_ms: int, names: Words) -> None:
        """Forget sessions behind this time: then nothing of them can happen any more."""

        def shorten(sessions: Store) -> None:
            for name in names:
                if sessions.deadlines.get(name, 0) > until_ms:
                    sessions.set_deadline(name, max(until_ms, 1))

        self._databases.change(SESSIONS, END, shorten)
        for name in names:
            self._expired(name)

    def _expired(self, name: str) -> None:
        self._answers.pop(name, None)


def _note(name: str, number: int, until_ms: int, sessions: Store) -> None:
    """Note that a write happened. Its session gets another end once a minute, not each time."""
    sessions.data[name] = number
    known_until_ms = until_ms + KNOWN_MS
    if sessions.deadlines.get(name, 0) < known_until_ms:
        sessions.set_deadline(name, known_until_ms + MINUTE_MS)


def _encoded(value: Any) -> bytes:
    """An answer as it is sent, in RESP3."""
    if type(value) is dict and len(value) == 1 and "bypass" in value:
        raw = value["bypass"]
        return bytes(raw) if isinstance(raw, (bytes, bytearray)) else str(raw).encode()
    return encode(value, 3)


def again(wait: Wait, words: Words, now_ms: int) -> Wait:
    """Let the caller of RAFT.ONCE wait as the write inside would.

    When that runs again it has its own time, for its caller is still there. It also does when the
    same write has found something for a caller at another node: that answer is for both.
    """
    seconds = AHEAD_MS_MAX / 1000 if wait.seconds is None else wait.seconds
    until_ms = now_ms + min(AHEAD_MS_MAX, int(seconds * 1000) + WAITED_MS)
    inside = words[CARRIED:] if wait.words is None else wait.words
    own = (NAME, str(words[1]))

    def room(key: Any, value: Any) -> int:
        return 1 if key == own else wait.room(key, value)

    return Wait(
        (*wait.keys, own), wait.seconds, wait.otherwise, wait.takes, room, wait.share,
        [*words[: CARRIED - 1], str(until_ms), *inside],
    )  # fmt: skip


def not_carried(name: str) -> RaftException:
    """The error for a command that is no write."""
    return CommandError(f"RAFT.ONCE carries writes alone, and '{name}' is none: send it by itself")


def _check_level(node: Any) -> None:
    """Raise TryAgain where the log does not say yet that all nodes know these commands."""
    if node.store.level < LEVEL:
        raise TryAgain("RAFT.ONCE came into the log before all nodes knew it; try again")


@COMMANDS.write(
    "RAFT.ONCE session number until command [argument ...]",
    "0.1.0",
    "Runs a write once, however often it comes.",
    level=LEVEL,
    grows=False,
)
def do_once(node: Any, words: Words) -> Any:
    """`until` is in ms, as RAFT.CLOCK; the answer comes in RESP3."""
    _check_level(node)
    return node.store.databases.once.run(node, words)


@COMMANDS.write(
    "RAFT.END until session ...", "0.1.0", "Ends sessions of RAFT.ONCE.", level=LEVEL, grows=False
)
def do_end(node: Any, words: Words) -> Status:
    _check_level(node)
    node.store.databases.once.end(integer(words[1]), [str(word) for word in words[2:]])
    return Status("OK")


@COMMANDS.read("RAFT.CLOCK", "0.1.0", "The clock by which RAFT.ONCE judges what comes too late.")
def do_clock(node: Any, words: Words) -> int:
    now_ms: int = node.store.now_ms
    return now_ms
