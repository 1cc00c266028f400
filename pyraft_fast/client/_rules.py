"""The logic that both clients share: which member to ask, what to send, and what a reply means.

A `ClusterState` holds what a client knows: members, sessions and the cluster's clock. An
`Operation` is one command, retried until it gets a final reply. A write is wrapped in RAFT.ONCE
with the same number on every attempt, so it takes effect once. Other commands are sent as they are
and may run repeatedly.

TRYAGAIN, CLUSTERDOWN and LOADING mean that the attempt had no effect. After UNCERTAIN or a lost
connection, resending the write reveals its outcome. A write may take effect only in the first part
of its timeout, which leaves the client time to learn that a late one was refused.

With several groups, each has a `ClusterState` of its own, since it has its own members and clock. A
write that is redirected keeps its session and number, which have moved along with its slot.

Nothing here does I/O or reads a clock. Callers pass `now`, in seconds of a monotonic clock.
"""

from __future__ import annotations

import random
import secrets
import ssl
from collections.abc import Iterable, Sequence
from copy import copy
from itertools import chain, count
from typing import Any, Final, NamedTuple

from pyraft_fast._config.address import Address
from pyraft_fast._limits import ARGC_MAX, COMMAND_BYTES_MAX
from pyraft_fast._native._resp import encode_command
from pyraft_fast.client._addresses import read_members
from pyraft_fast.client._failures import OURS, failure_of, failures_with
from pyraft_fast.client._groups import MACHINE, GroupMap, guess_slot, redirection
from pyraft_fast.errors import (
    SURELY_NOT,
    ClusterDown,
    CommandError,
    Moved,
    NoPerm,
    RaftException,
    ReplyError,
    TooLate,
    TryAgain,
    Uncertain,
)
from pyraft_fast.protocol._failures import read_details
from pyraft_fast.read_level import parse_level

TIMEOUT_SECONDS: Final = 30.0  # per command, including retries
SILENCE_SECONDS: Final = 5.0  # a healthy node replies within half of this
CONNECT_SECONDS: Final = 2.0
SHARE: Final = 0.75  # the part of its timeout in which a write may take effect
PAUSE_SECONDS: Final = 0.02  # backoff once all members have failed; doubles each time
PAUSE_SECONDS_MAX: Final = 0.5
SLOTS: Final = ["CLUSTER", "SLOTS"]
DETAILS: Final = ["CLIENT", "SETINFO", "ERRORS", "DETAILED"]
GROUPS: Final = ["RAFT.GROUPS"]
CLOCK_MARGIN_SECONDS: Final = 5.0  # by which two measurements of a clock may differ
UNDER_WAY_MAX: Final = 1000  # commands in flight per client; further ones queue
ENDED_AT_ONCE: Final = 1000  # sessions in one command
# These commands apply to one connection or node, but a client uses several.
REFUSED: Final = frozenset(
    {
        "auth", "client", "discard", "exec", "hello", "monitor", "multi", "raft.link", "replconf",
        "psubscribe", "punsubscribe", "quit", "raft.once", "raft.end", "reset", "select",
        "shutdown", "ssubscribe", "subscribe", "sunsubscribe", "sync", "unsubscribe", "unwatch",
        "watch",
    }
)  # fmt: skip


class CommandKind(NamedTuple):
    """The properties of a command that decide how the client sends it."""

    is_write: bool = False
    is_read: bool = False  # if neither, the command is about the node itself
    waits: bool = False  # it may block indefinitely
    module: str = ""  # where its machine is defined
    pinned: str = ""  # its name with the caller's version of the machine, as in "prices.add@2"
    key_at: int = 0  # the position of its first key, if that is fixed


READ: Final = CommandKind(is_read=True)


def encode_checked(words: Sequence[Any]) -> bytes:
    """Encode a command. Raises CommandError if it is too large for a node.

    A node would close the connection halfway through, which looks like a failure worth retrying.
    """
    if len(words) > ARGC_MAX:
        raise CommandError(f"the command has more than {ARGC_MAX:,} words and was not sent")
    frame = encode_command(words)
    if len(frame) > COMMAND_BYTES_MAX and (size := sum(map(_size, words))) > COMMAND_BYTES_MAX:
        raise CommandError(
            f"the command has {size:,} bytes and was not sent: the limit is {COMMAND_BYTES_MAX:,}"
        )
    return frame


def _size(word: Any) -> int:
    if isinstance(word, (bytes, bytearray, memoryview)):
        return memoryview(word).nbytes
    return len(str(word).encode("utf-8", "surrogateescape"))


class ClientSession:
    """A numbered sequence of writes, one at a time; see `_commands.data.once`."""

    __slots__ = ("name", "number", "until", "until_ms")

    def __init__(self, name: str) -> None:
        self.name = name
        self.number = 0  # of the newest write
        self.until_ms = 0  # that write's deadline, by the cluster's clock
        self.until = 0.0  # and by ours


class ClusterState:
    """A client's view of the cluster. Threads may share it."""

    def __init__(
        self,
        members: str | Iterable[str],
        *,
        user: str = "default",
        password: str | None = None,
        database: int = 0,
        reads: str | None = None,
        errors: Iterable[type[Exception]] = (),
        tls: ssl.SSLContext | str | None = None,
        group: int | None = None,
    ) -> None:
        named = read_members(members, tls)
        user = named.user or user
        password = named.password if password is None else password
        database = named.database or database
        self.context = named.context  # for TLS; None without
        self._given = named.members
        self.members = self._given
        self.current = self._given[0]  # the member to send to
        self.failures = failures_with(errors)
        self.kinds: dict[str, CommandKind] = {}
        level = "default" if reads is None else str(parse_level(reads))
        self._greeting = [
            ["HELLO", "3", *(() if password is None else ("AUTH", user, password))],
            ["CLIENT", "CONSISTENCY", "linearizable"],
            ["RAFT.CLOCK"],
            ["CLIENT", "CONSISTENCY", *level.split(":")],
            SLOTS,
            ["SELECT", str(database)],
            DETAILS,
        ]
        self._ahead_ms = 0.0  # how far the cluster's clock is ahead of `now`
        self._clock_seconds = float("inf")  # round trip of that measurement
        self.map = GroupMap(group)
        self.number: int | None = None  # of the group that this stands for
        self._forget()

    def _forget(self) -> None:
        self._token = secrets.token_urlsafe(12)
        self._names = count(1)
        self._sessions: list[ClientSession] = []  # idle sessions
        self._groups: dict[int | None, ClusterState] = {}

    def twin(self) -> ClusterState:
        """A copy with its own sessions, for a forked process."""
        other = copy(self)
        other._forget()
        return other

    def group(self, name: str, slot: int | None) -> ClusterState:
        """Route a command. The result without a number only serves to fetch the map."""
        if not self.map.is_needed:
            return self
        number, known = self.map.group_of(name, slot), self.map.members
        group = self._groups.get(number)
        if group is None:
            group = copy(self)
            group.number, group._clock_seconds = number, float("inf")
            group._greeting = [GROUPS if words == SLOTS else words for words in self._greeting]
            group.current = self.current if number is None else known.get(number, self._given)[0]
            group = self._groups.setdefault(number, group)
        if number is None:
            group.members = list(dict.fromkeys(chain(self._given, *known.values())))
        else:
            group.members = known.get(number, group.members)
        return group

    # Connections

    @property
    def greeting(self) -> tuple[bytes, int]:
        """The handshake for a new connection, and the number of replies to expect."""
        return b"".join(map(encode_command, self._greeting)), len(self._greeting)

    def greeted(self, replies: Sequence[Any], sent: float, received: float) -> None:
        """Process the handshake's replies and timing. Raises RaftException if it was refused."""
        if isinstance(replies[0], dict):
            self.map.is_needed = replies[0].get("mode") == "cluster"
            if self.map.is_needed != (GROUPS in self._greeting):
                raise TryAgain(f"the node is in {replies[0].get('mode')} mode")
        for words, reply in zip(self._greeting, replies, strict=True):
            if isinstance(reply, ReplyError):
                if words == SLOTS and reply.code == NoPerm.code:
                    continue  # this user may not list the members
                if words == DETAILS:
                    continue  # an earlier release, or a user without that permission
                if words == ["RAFT.CLOCK"] and reply.code == "ERR":
                    raise TryAgain("its release is too old for this client")
                raise failure_of(reply, self.failures)
        self.kinds.clear()  # the program may have been upgraded
        if GROUPS in self._greeting:
            if self.map.learn(replies[4]) != self.number or self.number is None:
                raise TryAgain("it is not known to be in the right group")
            self.sample_clock(replies[2], sent, received)
            return
        self.sample_clock(replies[2], sent, received)
        slots = [] if isinstance(replies[4], ReplyError) else replies[4][0][2:]
        found = [Address(node[0], node[1]) for node in slots if node[0]]
        if self.context is not None and not self._ports(found) & self._ports(self._given):
            found = []  # these are ports without TLS
        # Keep the given addresses: the announced ones may only work inside the cluster's network.
        self.members = list(dict.fromkeys([*self._given, *found]))

    @staticmethod
    def _ports(members: Iterable[Address]) -> set[int]:
        return {member.port for member in members}

    def sample_clock(self, clock_ms: int, sent: float, received: float) -> None:
        """Update the clock offset if this measurement contradicts it or is more precise."""
        least, most = clock_ms - received * 1000, clock_ms - sent * 1000
        if not least <= self._ahead_ms <= most or received - sent < self._clock_seconds:
            self._ahead_ms, self._clock_seconds = most, received - sent

    def clock_ms(self, now: float) -> int:
        """The cluster's time, erring on the late side."""
        return int(self._ahead_ms + now * 1000) + 1

    def leave(self, member: Address) -> None:
        """Move on to the next member after a failure on this one."""
        if member == self.current:
            members = self.members
            at = members.index(member) + 1 if member in members else 0
            self.current = members[at % len(members)]
            if at == len(members) and self.number is not None:
                self.map.doubted.add(self.number)  # it may have other members by now, or be gone

    # Commands

    def kind_of(self, name: str) -> CommandKind | None:
        """A command's kind, or None if a node must be asked. Raises CommandError."""
        kind = self.kinds.get(name)
        if kind is None and name.lower() in REFUSED:
            raise CommandError(
                f"{name} concerns one connection or node, and this client uses several; use a "
                "Redis client, or a script or a machine for transactions"
            )
        return kind

    def learn(self, name: str, reply: Any) -> CommandKind:
        """Record a command's kind from the reply to COMMAND INFO."""
        described = reply[0] if reply else None
        if described is None:
            return READ  # a node will say that it is unknown
        flags = described[2]
        # Groups share functions by themselves, and accept the same change twice.
        is_write = "write" in flags and not (self.map.is_needed and name.lower() == "function")
        kind = CommandKind(is_write, "readonly" in flags, "blocking" in flags, key_at=described[3])
        self.kinds[name] = kind
        return kind

    def take_session(self) -> ClientSession:
        """Take an idle session, or create one."""
        try:
            return self._sessions.pop()
        except IndexError:
            return ClientSession(f"{self._token}.{next(self._names)}")

    def free_session(self, session: ClientSession) -> None:
        """Return a session whose write was answered or abandoned."""
        self._sessions.append(session)

    def farewells(self) -> list[tuple[ClusterState, bytes]]:
        """The commands that end all sessions, each with the group to send it to."""
        if not self.map.is_needed:
            return [(self, command) for command in self.farewell()]
        sessions, self._sessions, found = self._sessions, [], []
        for number, group in list(self._groups.items()):
            if number in self.map.members and group._clock_seconds < float("inf"):
                for session in sessions:
                    session.until_ms = group.clock_ms(session.until + CLOCK_MARGIN_SECONDS)
                group._sessions = sessions
                found += [(group, command) for command in group.farewell()]
        return found

    def farewell(self) -> list[bytes]:
        """The commands that end all sessions."""
        used = [session for session in self._sessions if session.number]
        self._sessions = []
        parts = [used[at : at + ENDED_AT_ONCE] for at in range(0, len(used), ENDED_AT_ONCE)]
        return [
            encode_command(
                [
                    "RAFT.END",
                    max(session.until_ms for session in part),
                    *(session.name for session in part),
                ]
            )
            for part in parts
        ]


class Operation:
    """One command and its retries."""

    __slots__ = (
        "_cluster", "_group", "_has_doubts", "_last", "_moved", "_seconds", "_session", "_tries",
        "_words", "answer", "deadline", "kind", "slot",
    )  # fmt: skip

    def __init__(
        self,
        cluster: ClusterState,
        words: Sequence[Any],
        kind: CommandKind,
        now: float,
        seconds: float,
    ) -> None:
        self._cluster = self._group = cluster
        self.slot: int | None = None
        self._moved: ReplyError | None = None  # from a cluster that was not known to have groups
        self._words = words
        self.kind = kind
        self.answer: Any = None
        self.deadline = now + seconds
        self._seconds = seconds
        self._tries = 0
        self._has_doubts = False  # it was sent, and may have happened
        self._last: BaseException | None = None
        self._session: ClientSession | None = None
        if kind.is_write:
            self._session = cluster.take_session()
            self._session.number += 1
            self._session.until = self._session.until_ms = 0

    def route(self) -> ClusterState:
        """Choose the group for the next attempt. Raises RaftException."""
        if self._moved is not None and not self._cluster.map.is_needed:
            raise failure_of(self._moved, self._cluster.failures, self.kind.module)  # a script's
        if self._cluster.map.is_needed or self._group is not self._cluster:
            if self.slot is None:
                self.slot = guess_slot(self._words, self.kind.key_at)
            before, self._group = self._group, self._cluster.group(str(self._words[0]), self.slot)
            if self._session is not None and self._group is not before:
                self._session.until_ms = 0
        return self._group

    def frame(self, now: float) -> bytes:
        """The bytes to send."""
        return encode_checked(self.words(now))

    def words(self, now: float) -> Sequence[Any]:
        """The words to send. A write keeps its first deadline; a blocking one gets a new one."""
        cluster, session = self._group, self._session
        words, pinned = self._words, self.kind.pinned
        if pinned:
            words = [pinned, *words[1:]]
        if session is None:
            return words
        if self.kind.waits or not session.until:
            session.until = now + SHARE * (self.deadline - now)
        if self.kind.waits or not session.until_ms:
            session.until_ms = cluster.clock_ms(session.until)
        return ["RAFT.ONCE", session.name, session.number, session.until_ms, *words]

    def is_early(self, now: float) -> bool:
        """After TOOLATE: whether the write has time left by our clock, so the offset was wrong.

        If so, its deadline is converted again. That is safe, since no earlier attempt can run.
        """
        if self._session is None or now >= self._session.until:
            return False
        self._session.until_ms = 0
        return True

    def left(self, now: float) -> float:
        """Seconds until the timeout."""
        return max(0.001, self.deadline - now)

    def end(self) -> None:
        """Release the command's session."""
        session, self._session = self._session, None
        if session is not None:
            self._cluster.free_session(session)

    def goes_on(self, now: float) -> None:
        """Extend the timeout of a command that is blocked on a healthy node."""
        self.deadline = now + self._seconds

    def took(self, reply: Any, member: Address, now: float) -> float | None:
        """Handle a reply. Returns None if it is final, or the seconds to wait before retrying.

        Raises final errors, and an error for the timeout once that has passed.
        """
        if not isinstance(reply, ReplyError):
            self.answer = reply
            return None
        detailed, reply = reply, read_details(reply)[0]
        if self._group.number and str(reply).startswith("ASK 0 "):
            self.slot = MACHINE
            return self.refused(Moved(str(reply)), member, now)
        if (moved := redirection(reply)) is not None:
            self._moved = reply if self._group is self._cluster else None
            self.slot = self._cluster.map.moved(str(moved))
            return self.refused(moved, member, now)
        error = failure_of(detailed, self._cluster.failures, self.kind.module)
        if reply.code not in OURS:  # the program's errors are final, whatever they extend
            raise error
        if type(error) is Uncertain:
            return self.lost(error, member, now)
        if isinstance(error, TooLate) and self.kind.waits:  # it was blocked for a day
            error = TryAgain(str(error))
        if isinstance(error, SURELY_NOT):
            return self.refused(error, member, now)
        raise self.explained(error)

    def explained(self, error: BaseException) -> BaseException:
        """A final error. If the attempts have used up a write's time, it says what they got."""
        if type(error) is TooLate and self._last is not None:
            return TooLate(f"{error}; the attempt before it got: {self._last}")
        return error

    def lost(self, error: BaseException, member: Address, now: float) -> float:
        """Like `took`, for an attempt whose outcome is unknown."""
        self._has_doubts = True
        return self.refused(error, member, now)

    def refused(self, error: BaseException, member: Address, now: float) -> float:
        """Like `took`, for an attempt that had no effect. Raises errors that no retry can fix."""
        if isinstance(error, (*SURELY_NOT, Uncertain)) or not isinstance(error, RaftException):
            self._group.leave(member)
        elif not isinstance(error, Moved):
            raise error
        self._last = error
        self._tries += 1
        rounds = self._tries - len(self._group.members)
        pause = 0.0
        if rounds >= 0:
            longest = min(PAUSE_SECONDS_MAX, PAUSE_SECONDS * 2 ** min(rounds, 10))
            pause = longest * random.uniform(0.5, 1.0)
        if now + pause >= self.deadline:
            raise self._over(member) from error
        return pause

    def closed(self) -> RaftException:
        """The error to raise when the client was closed."""
        if self._has_doubts and not self.kind.is_read:
            return Uncertain("this client was closed before the answer came")
        return RaftException("this client is closed")

    def _over(self, member: Address) -> RaftException:
        """The error to raise when the command times out."""
        what, seconds = str(self._words[0])[:100], f"{self._seconds:g} s"
        last = f"{member}: {self._last or type(self._last).__name__}"
        if self._has_doubts and not self.kind.is_read:
            never = "" if self._session is None else ", but it will not happen later"
            return Uncertain(
                f"{what} was not answered within {seconds}: it may have happened{never} (the last "
                f"try, at {last})"
            )
        return self._refusal(f"{what} did not happen: no member took it within {seconds} ({last})")

    def failure(self, why: str, is_in_flight: bool = False) -> RaftException:
        """The error for a command that is given up. Its class says whether it may have happened."""
        what, last = str(self._words[0])[:100], "" if self._last is None else f" ({self._last})"
        if (self._has_doubts or is_in_flight) and not self.kind.is_read:
            last = last.replace("(", "(the last try: ", 1)
            return Uncertain(f"{what} {why}: it may have happened{last}")
        return self._refusal(f"{what} {why}: it did not happen{last}")

    def _refusal(self, text: str) -> RaftException:
        return next((kind for kind in SURELY_NOT if isinstance(self._last, kind)), ClusterDown)(
            text
        )
