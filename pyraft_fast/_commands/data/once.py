"""RAFT.ONCE: a write that takes effect once, however often it is sent and to whichever nodes.

A client that gets no answer cannot know whether its write happened. So it tags the write with a
session and a sequence number, and retries until it gets an answer. The cluster remembers each
session's latest number. A repeat of that number changes nothing and gets the stored answer. Sending
the next number confirms that the answer arrived. A session therefore has one write in flight, and
concurrent writes need separate sessions.

A retry can also arrive late, from a stalled connection whose client has given up. So each write has
a deadline on the log's clock.

For example, `RAFT.ONCE s 7 1700000030000 INCR n` reaches node 1, which dies. A second later, node 2
gets the same command. If the first attempt is in the log, node 2 returns its answer.

A known number alone does not prove a repeat, since two callers may share a session by mistake. So
the node that receives a write adds a hash of its command to the number, as in `7:81526374`, and the
hash is kept with the answer. Another command under that number is refused.

A session is kept for an hour after the deadline of its last write. If the session is unknown and
the deadline has not passed, the write cannot have happened. Digests cover sequence numbers but not
answers, because handlers may answer differently on each node.

A machine's answer to a Python caller is stored as the leader has packed it, so a repeat gets the
same bytes. Any other answer is stored in RESP3. That turns True into "OK" and a Decimal into text,
so for the node's own program, such a value is also stored with its types.

Of an exception, only the error line is stored. Every node saw the exception itself, and keeps the
details of the latest ones in its own memory (`protocol._failures`).
"""

from collections.abc import Callable, Hashable
from functools import lru_cache, partial
from types import SimpleNamespace
from typing import TYPE_CHECKING, Any, Final

from pyraft_fast._base.limits import ANSWER_BYTES_MAX, ANSWERS_BYTES_MAX, MIB, SESSIONS_MAX
from pyraft_fast._base.serialization import packb, unpackb
from pyraft_fast._commands.blocking import Wait
from pyraft_fast._commands.definitions import Commands
from pyraft_fast._commands.documentation import INDIRECT
from pyraft_fast._commands.envelope import (
    COMMAND_AT,
    ONCE,
    NumberedWrite,
    add_command_hash,
    inner_command,
    inner_length,
    inner_name,
    read_envelope,
    session_of,
    with_deadline,
)
from pyraft_fast._commands.signed_names import unsigned
from pyraft_fast._commands.spec import SPECS, WRITE
from pyraft_fast._commands.syntax import UNLIMITED
from pyraft_fast._native._keyspace import get_untracked
from pyraft_fast._native._resp import encode
from pyraft_fast._store.agreement import Agreement, unpinned
from pyraft_fast._store.copies import handed_out
from pyraft_fast._store.rules import COMPUTED_WRITES, HASHED_REPEATS, PACKED_REPEATS, TYPED_REPEATS
from pyraft_fast._store.store import Context
from pyraft_fast._store.words import Words, arity_error, integer
from pyraft_fast.errors import (
    SURELY_NOT,
    CommandError,
    Forgotten,
    RaftException,
    TooLate,
    TryAgain,
)
from pyraft_fast.protocol import _objects as objects
from pyraft_fast.protocol._answers import PackedAnswer, RawReply
from pyraft_fast.protocol._failures import details_of
from pyraft_fast.protocol._plain import unpack_plain
from pyraft_fast.protocol.replies import BYPASS, NIL_ARRAY, Status, bypassed_bytes

if TYPE_CHECKING:
    from pyraft_fast._store.store import Store

COMMANDS: Final = Commands("cluster")

SESSIONS: Final = "sessions"  # the store with each session's latest number
ANSWERS: Final = "sessions.answers"  # the store with each session's latest answer
HASHES: Final = "sessions.hashes"  # the store with the hash of the command that got that answer
END: Final = "raft.end"
# Begins a stored answer that is packed. No reply in RESP begins with this byte.
PACKED: Final = b"\xc1"
TYPED: Final = b"\xc2"  # likewise begins a pair: a reply in RESP3, and its value with its types
# Stored answers that tell nothing about any data.
BARE_ANSWERS: Final = (b"+OK\r\n", b"_\r\n", b":0\r\n", b":1\r\n", PACKED + packb(None))

MINUTE_MS: Final = 60_000
KNOWN_MS: Final = 60 * MINUTE_MS  # how long a session outlives its last write's deadline
AHEAD_MS_MAX: Final = 24 * 60 * MINUTE_MS  # how far in the future a deadline may be
WAITED_MS: Final = 10_000  # time allowed for a blocked write to reach the log once it wakes
CHECK_BYTES: Final = 8 * MIB  # check the total size after storing this many bytes of answers
SPELLINGS_MAX: Final = 4096  # size of the cache of command names
DETAILS_MAX: Final = 1024  # sessions for which the details of an exception are kept


class Once:
    """Deduplicates RAFT.ONCE writes on one node.

    `execute(context, command, keeps_types)` runs the wrapped command.
    """

    def __init__(self, store: Store, execute: Callable[[Context, Words, bool], object]) -> None:
        self._store = store  # database 0, which has the time
        self._databases = store.databases
        self._sessions = store.databases.enter(SESSIONS)
        self._numbers = self._sessions.data
        self._deadlines = self._sessions.deadlines
        self._touch = store.tracker.listeners.touch
        self._answers = store.databases.enter(ANSWERS).data
        self._hashes = store.databases.enter(HASHES).data
        self._details: dict[str, tuple[int, str]] = {}  # by session, with the write's number
        self._execute = execute
        self._written = 0  # bytes of answers since the last size check
        self._known: dict[Any, tuple[int, int]] = {}  # writes, and how many words each takes
        self._agreement: Any = None  # the agreement for which `_known` is valid
        store.changes.on_expired[SESSIONS] = self._expired

    def now_ms(self) -> int:
        """The time by which writes are judged."""
        return self._store.now_ms

    def add_hash(self, words: list[Any]) -> None:
        """Hash a write as its caller has sent it, before any default is generated."""
        if self._has_hashes():
            add_command_hash(words)

    def parse(self, words: Words) -> NumberedWrite:
        """Read the arguments in front of the wrapped command. Raises CommandError."""
        return read_envelope(words, self._has_hashes())

    def _has_hashes(self) -> bool:
        """Only old entries lack them. A new write is logged after the level has risen."""
        return self._store.level >= HASHED_REPEATS or not self._store.tracker.is_applying

    def run(self, context: Context, words: Words) -> object:
        """Apply a logged write, or return its stored answer. Raises RaftException."""
        write = self.parse(words)
        answer = self.admit(write, words)
        if answer is not None:
            return answer
        value = self._execute(context, inner_command(words), write.keeps_types)
        if isinstance(value, Wait):
            return again(value, words, self._store.now_ms)
        if isinstance(value, SURELY_NOT):
            return value
        if context.store is not self._store:  # see `record`; each database has its own waiters
            context.store.tracker.listeners.touch((ONCE, write.session))
        return self.record(write, value, inner_name(words))

    def admit(self, write: NumberedWrite, words: Words) -> PackedAnswer | RawReply | None:
        """Like `find`, with all other reasons for which the write would not run now."""
        answer = self.find(write)
        if answer is not None:
            return answer
        words_min, words_max = self._limits_of(inner_name(words))
        if not words_min <= inner_length(words) <= words_max:
            raise arity_error(str(inner_name(words)).lower())
        now_ms = self._store.now_ms
        if write.until_ms > now_ms + AHEAD_MS_MAX:
            raise CommandError(
                f"the time of a write is at most {AHEAD_MS_MAX} ms ahead of RAFT.CLOCK"
            )
        if len(self._numbers) >= SESSIONS_MAX and write.session not in self._numbers:
            raise TryAgain(
                f"there are {SESSIONS_MAX:,} sessions of clients, which is the most: clients that "
                "are closed in order end theirs, all others end after an hour"
            )
        return None

    def record(self, write: NumberedWrite, value: object, command: object = ONCE) -> object:
        """Record that a write has used up its number, and return the reply for its answer."""
        name = write.session
        number = write.number
        until_ms = write.until_ms
        if self._databases.is_digesting:
            self._databases.change(SESSIONS, ONCE, partial(_record, name, number, until_ms))
        else:
            _record(name, number, until_ms, self._sessions)
        self._touch((ONCE, name))  # a retry may be blocked on another node
        if write.command_hash:
            self._hashes[name] = write.command_hash
        else:
            self._hashes.pop(name, None)

        if type(value) is PackedAnswer:
            self._keep(name, self._stored_form(value))
            return value
        encoded = _encoded(value, command)
        if write.keeps_types and self._store.level >= TYPED_REPEATS:
            self._keep(name, _with_types(value, encoded))
        else:
            self._keep(name, encoded)
        if isinstance(value, RaftException):
            return self._record_error(write, value, encoded)
        return value if write.keeps_types else RawReply(encoded)

    def _stored_form(self, answer: PackedAnswer) -> bytes:
        if self._store.level >= PACKED_REPEATS:
            return PACKED + answer.data
        return encode(unpack_plain(answer.data), 3, _source(ONCE))

    def _record_error(self, write: NumberedWrite, error: RaftException, encoded: bytes) -> RawReply:
        """Keep the details of an exception for a repeat, and return its reply."""
        reply = RawReply(encoded, write.keeps_types)
        reply.error = error
        reply.details = details_of(error)
        if reply.details:
            self._details.pop(write.session, None)
            self._details[write.session] = write.number, reply.details
            if len(self._details) > DETAILS_MAX:
                del self._details[next(iter(self._details))]
        return reply

    def newest(self, name: str, time_ms: int) -> int:
        """The number of a session's latest write, or 0 if the session is unknown at that time."""
        if self._deadlines.get(name, 0) <= time_ms:
            return 0
        return get_untracked(self._numbers, name) or 0

    def find(self, write: NumberedWrite) -> PackedAnswer | RawReply | None:
        """Return the stored answer of a repeated write, or None if the write may run now.

        Raises TooLate or Forgotten if it may no longer run.
        """
        now_ms = self._store.now_ms
        newest = self.newest(write.session, now_ms)
        if write.number <= newest:
            return self._repeat(write, newest)
        late_ms = now_ms - write.until_ms
        if late_ms <= 0:
            return None
        what = f"{write} came {late_ms} ms too late"
        if not newest and late_ms > KNOWN_MS:
            raise Forgotten(f"{what}, and nothing is known of that session any more")
        raise TooLate(f"{what}: it did not happen, and will not")

    def _repeat(self, write: NumberedWrite, newest: int) -> PackedAnswer | RawReply:
        """The reply to a write whose number is used up. Raises Forgotten."""
        answer = self._answers.get(write.session) if write.number == newest else None
        if answer is None:
            raise Forgotten(f"{write} came again, and its answer is not known any more")
        stored_hash = self._hashes.get(write.session)
        if stored_hash and write.command_hash and stored_hash != write.command_hash:
            # It may still be a retry, if its caller has changed an argument since. So the error is
            # not one that promises that the write did not happen.
            raise Forgotten(
                f"{write} was another command, so this one is refused: give each caller its own "
                "session, and repeat a write with the same words"
            )

        if write.keeps_types and answer.startswith(PACKED):
            return PackedAnswer(answer[len(PACKED) :])
        typed_value = b""
        if answer.startswith(TYPED):
            answer, typed_value = unpackb(answer[len(TYPED) :])
        reply = RawReply(answer, write.keeps_types)
        reply.typed_value = typed_value
        failed_number, details = self._details.get(write.session, (0, ""))
        if failed_number == write.number:
            reply.details = details
        return reply

    def _limits_of(self, word: Hashable) -> tuple[int, int]:
        """Return the fewest and most words of a write, which are the same on every node.

        Raises CommandError if the command is not a write.
        """
        agreement = self._store.agreement
        if agreement is not self._agreement:
            self._agreement = agreement
            self._known.clear()
        known = self._known.get(word)
        if known is not None:
            return known
        name = unpinned(unsigned(word).lower())
        ours = SPECS.get(name)
        if is_programs(agreement, name):
            limits = 1, UNLIMITED
        elif ours is None or ours.kind != WRITE or name in (ONCE, END):
            raise not_wrappable(name)
        else:
            limits = ours.words_min, ours.words_max
        if len(self._known) < SPELLINGS_MAX:
            self._known[word] = limits
        return limits

    def _keep(self, name: str, answer: bytes) -> None:
        """Store an answer in place of the previous one, which the client has received."""
        answers = self._answers
        size = len(answer)
        if size > ANSWER_BYTES_MAX:
            answers.pop(name, None)
            return
        answers[name] = answer
        self._written += size
        if self._written > CHECK_BYTES:
            self._written = 0
            self._drop_long_answers(name)

    def _drop_long_answers(self, kept: str) -> None:
        """If the answers take too much memory, forget the longest, except for one session's."""
        answers = self._answers
        if sum(map(len, answers.values())) <= ANSWERS_BYTES_MAX:
            return
        long = ANSWERS_BYTES_MAX // 2 // len(answers)
        for name in list(answers):
            if len(answers[name]) > long and name != kept:
                del answers[name]

    def end(self, until_ms: int, names: Words) -> None:
        """Let sessions expire after the given time, when none of their writes can still run."""

        def shorten(sessions: Store) -> None:
            for name in names:
                if sessions.deadlines.get(name, 0) > until_ms:
                    sessions.set_deadline(name, max(until_ms, 1))

        self._databases.change(SESSIONS, END, shorten)
        for name in names:
            self._expired(name)

    def needed_answers(self, now_ms: int) -> dict[tuple[str, int], int]:
        """For each answer that may hold data, how much longer its write may be sent again.

        The keys are the writes' sessions and numbers.
        """
        return {
            (name, self.newest(name, now_ms)): needed_ms
            for name, answer in self._answers.pairs()
            if answer not in BARE_ANSWERS and (needed_ms := self._needed_ms(name, now_ms)) > 0
        }

    def drop_unneeded_answers(self, now_ms: int) -> None:
        """Forget the answers to writes whose deadlines have passed. Their numbers stay used."""
        for name in list(self._answers):
            if self._needed_ms(name, now_ms) <= 0:
                self._expired(name)

    def _needed_ms(self, name: str, now_ms: int) -> int:
        """We know only the session's expiry, so this is up to a minute too long; see `_record`."""
        known_until_ms: int = self._sessions.deadlines.get(name, 0)
        return known_until_ms - KNOWN_MS - now_ms

    def _expired(self, name: str, value: object = None) -> None:
        self._answers.pop(name, None)
        self._hashes.pop(name, None)
        self._details.pop(name, None)


def is_programs(agreement: Agreement, name: str) -> bool:
    """Whether a name in the log may be one of the program's writes, whatever this node runs."""
    if name in agreement.commands:
        return True
    return agreement.level >= COMPUTED_WRITES and "." in name and name not in SPECS


def _record(name: str, number: int, until_ms: int, sessions: Store) -> None:
    """Record a write. Its session's expiry is extended at most once a minute."""
    sessions.data[name] = number
    known_until_ms = until_ms + KNOWN_MS
    if sessions.deadlines.get(name, 0) < known_until_ms:
        sessions.set_deadline(name, known_until_ms + MINUTE_MS)


@lru_cache(maxsize=SPELLINGS_MAX)
def _source(command: object) -> SimpleNamespace:
    """The handler that an error names if its answer cannot be encoded."""
    return SimpleNamespace(name=unpinned(unsigned(command).lower()), write=True)


def _encoded(value: object, command: object) -> bytes:
    """Encode an answer in RESP3."""
    if type(value) is dict and len(value) == 1 and BYPASS in value:
        return bypassed_bytes(value)
    if type(value) is RawReply:
        return bytes(value.data)
    return encode(value, 3, _source(command))


def _with_types(value: object, encoded: bytes) -> bytes:
    """The stored form of an answer to the node's own program. `encoded` is its RESP3."""
    is_exact = value is None or value is NIL_ARRAY or type(value) in (int, str, RawReply)
    if is_exact or isinstance(value, RaftException):
        return encoded
    try:
        stored = TYPED + packb([encoded, objects.pack(handed_out(value))])
    except CommandError:  # a call from another worker gets such a value in RESP, too
        return encoded
    return stored if len(stored) <= ANSWER_BYTES_MAX else encoded


def again(wait: Wait, words: Words, now_ms: int) -> Wait:
    """Block the caller of RAFT.ONCE as the wrapped write would.

    When the write wakes, it gets a new deadline, because its caller is still connected. It also
    wakes if a retry has succeeded through another node, and then gets the same answer.
    """
    seconds = AHEAD_MS_MAX / 1000 if wait.seconds is None else wait.seconds
    until_ms = now_ms + min(AHEAD_MS_MAX, int(seconds * 1000) + WAITED_MS)
    inside = inner_command(words) if wait.words is None else wait.words
    own = (ONCE, session_of(words))

    def room(key: Hashable, value: object) -> int:
        return 1 if key == own else wait.room(key, value)

    return Wait(
        (*wait.keys, own),
        wait.seconds,
        wait.otherwise,
        wait.takes,
        room,
        wait.share,
        with_deadline(words, until_ms, inside),
    )


def not_wrappable(name: str) -> RaftException:
    """The error for a wrapped command that is not a write."""
    return CommandError(f"RAFT.ONCE carries writes alone, and '{name}' is none: send it by itself")


@COMMANDS.write(
    "RAFT.ONCE session number until command [argument ...]",
    "0.2.0",
    "Runs a write once, however often it comes.",
    level=2,
    grows=False,
    fast=True,
    acl="connection",
    complexity=INDIRECT,
    values=COMMAND_AT,
)
def do_once(context: Context, words: Words) -> object:
    """`until` is in milliseconds on RAFT.CLOCK. The answer is encoded in RESP3."""
    return context.store.databases.once.run(context, words)


@COMMANDS.write(
    "RAFT.END until session ...",
    "0.2.0",
    "Ends sessions of RAFT.ONCE.",
    level=2,
    grows=False,
    fast=True,
    acl="connection",
)
def do_end(context: Context, words: Words) -> Status:
    context.store.databases.once.end(integer(words[1]), [str(word) for word in words[2:]])
    return Status("OK")


@COMMANDS.read(
    "RAFT.CLOCK",
    "0.2.0",
    "The clock by which RAFT.ONCE judges what comes too late.",
    fast=True,
    acl="connection",
)
def do_clock(context: Context, words: Words) -> int:
    now_ms: int = context.store.now_ms
    return now_ms
