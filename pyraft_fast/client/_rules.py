"""The decisions that both clients share: which member to ask, and what its reply means.

A `ClusterState` holds all that a client knows: members, sessions and the cluster's clock. It learns
from the handshake of each new connection. All commands go to its `current` member until one fails
there, and then to the next member in the list. Only machines' writes may go to the leader instead
(`_leader`).

A `ClusterOperation` is one command. Its base class decides whether and when a retry is safe. The
subclass adds the choice of a member. For each attempt, a client calls:

    `route`    to choose the group, the member and the lane, for which it then needs a connection
    `enter`    to check that the connection leads to the same cluster as before
    `frame`    to get the bytes to send
    `read`     to turn the reply into an answer or an error
    `failed`   after an error, to get the pause before the next attempt, or the final error

For each new connection, a client sends `handshake`, and passes the replies first to `recognize`. If
that returns None, the node is unverified, and the client must call `_census.investigate`. Last
comes `finish_handshake`. The client may use the connection only if none of the three raises.

In a sharded cluster, each group has its own members and clock, and so its own `ClusterState`. These
are shallow copies of the client's main one, and share its sessions, map and binding. A redirected
write keeps its session and number, because the cluster moves those along with the slot.

Nothing here does I/O or reads a clock. Callers pass `now`, in seconds of a monotonic clock.
"""

import ssl
from collections.abc import Iterable, Sequence
from copy import copy
from itertools import chain, cycle
from math import inf
from typing import Any, Final, Literal

from pyraft_fast._base.cluster_ids import node_id
from pyraft_fast._base.limits import ARGC_MAX, COMMAND_BYTES_MAX
from pyraft_fast._base.refusals import is_machine_redirection, redirection
from pyraft_fast._calling.failures import failure_of, failures_with
from pyraft_fast._calling.operation import READ, CommandKind, Operation
from pyraft_fast._calling.sessions import ClusterClock, Sessions, end_session_commands
from pyraft_fast._config.address import Address
from pyraft_fast._native._resp import encode_command
from pyraft_fast._output.loggers import get_logger
from pyraft_fast.client._addresses import read_members
from pyraft_fast.client._binding import (
    IDENTIFY,
    ClusterBinding,
    KnownCluster,
    NodeIdentity,
    Sighting,
)
from pyraft_fast.client._groups import MACHINE, GroupMap, guess_slot
from pyraft_fast.client._leader import LEADER_WAIT_FRACTION, LEADER_WAIT_SECONDS, KnownLeader
from pyraft_fast.errors import (
    CommandError,
    Denied,
    Moved,
    NoAuth,
    NoPerm,
    RaftException,
    ReplyError,
    TryAgain,
    Uncertain,
    WrongPass,
)
from pyraft_fast.protocol._answers import PackedAnswer
from pyraft_fast.protocol._plain import has_parts, unpack_plain
from pyraft_fast.read_level import parse_level
lazy from pyraft_fast.client._typed import packed

logger = get_logger(__name__)

LOGIN_REFUSALS: Final = (NoAuth.code, WrongPass.code, Denied.code)
CONNECT_SECONDS: Final = 2.0
REFRESH_SECONDS: Final = 30.0  # between two handshakes of a client that is in use
SLOTS: Final = ["CLUSTER", "SLOTS"]
DETAILS: Final = ["CLIENT", "SETINFO", "ERRORS", "DETAILED"]  # errors bring class and traceback
PACKED: Final = ["CLIENT", "SETINFO", "CALLS", "PACKED"]  # the connection will carry packed calls
GROUPS: Final = ["RAFT.GROUPS"]

# A connection carries ordinary commands, calls to machines, or their writes to the leader.
type Lane = Literal["commands", "calls", "leader"]
COMMANDS: Final = "commands"
CALLS: Final = "calls"
LEADER: Final = "leader"

# The positions of some replies in a handshake.
LOGIN_REPLY: Final = 0
CLOCK_REPLY: Final = 2
MEMBERS_REPLY: Final = 4  # to SLOTS, or to GROUPS in a sharded cluster
LEVEL_REPLY: Final = 7

CLOCK_MARGIN_SECONDS: Final = 5.0  # two estimates of a group's clock may differ by this much

# As in Redis, these lack the flag `write`. But they have effects, so they too must run only once.
UNFLAGGED_WRITES: Final = frozenset({"eval", "evalsha", "fcall", "publish", "spublish", "xgroup"})
# These commands apply to one connection or node, but a client uses several.
REFUSED: Final = frozenset(
    {
        "auth", "client", "discard", "exec", "hello", "monitor", "multi", "raft.link", "replconf",
        "psubscribe", "punsubscribe", "quit", "raft.once", "raft.end", "reset", "select",
        "shutdown", "ssubscribe", "subscribe", "sunsubscribe", "sync", "unsubscribe", "unwatch",
        "watch",
    }
)  # fmt: skip


def encode_checked(words: Sequence[Any]) -> bytes:
    """Encode a command. Raises CommandError if it is too large for a node.

    A node would close the connection halfway through, which looks like a failure worth retrying.
    """
    if len(words) > ARGC_MAX:
        raise CommandError(f"the command has more than {ARGC_MAX:,} words and was not sent")

    # The limit applies to the words without their framing. We add them up only if it is in reach.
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


def is_login_refused(replies: Sequence[Any]) -> bool:
    """Whether a handshake has failed because of its user or password, or the node's lack of one."""
    login = replies[LOGIN_REPLY]
    return isinstance(login, ReplyError) and login.code in LOGIN_REFUSALS


def _members_in(slots: Any) -> list[Address]:
    """The addresses in a reply to CLUSTER SLOTS from a cluster without groups."""
    # There is one range of slots: [first, last, [host, port, ...], [host, port, ...], ...].
    nodes = [] if isinstance(slots, ReplyError) else slots[0][2:]
    return [Address(node[0], node[1]) for node in nodes if node[0]]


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
        parsed = read_members(members, tls)
        # A URL's user, and its database unless that is 0, override the arguments. For the password,
        # the argument wins.
        user = parsed.user or user
        password = parsed.password if password is None else password
        database = parsed.database or database

        self.context = parsed.context  # for TLS; None without
        self.given = parsed.members  # the addresses that the program has passed in
        self.members = self.given  # those, plus the ones that handshakes reveal
        self._members_of: KnownCluster | None = None  # the cluster that has revealed them
        self._unlisted_since: dict[Address, float] = {}  # those that the last handshake left out
        self._has_warned = False  # that the user may not list the members
        self.current = self.given[0]  # the member to send to
        self.leader = KnownLeader()
        self.failures = failures_with(errors)  # exception classes, by error code
        self.kinds: dict[str, CommandKind] = {}  # a cache of COMMAND INFO
        level = "default" if reads is None else str(parse_level(reads))
        self.binding = ClusterBinding()
        self.login = ["HELLO", "3", *(() if password is None else ("AUTH", user, password))]

        # The handshake is one pipeline. It reads the clock linearizably before it sets the client's
        # own read level. That read succeeds only on a node that has a leader and has caught up.
        self._handshake = [
            self.login,
            ["CLIENT", "CONSISTENCY", "linearizable"],
            ["RAFT.CLOCK"],
            ["CLIENT", "CONSISTENCY", *level.split(":")],  # "max-age:100" is two words
            SLOTS,
            ["SELECT", str(database)],
            DETAILS,
            ["CLIENT", "CONSISTENCY"],  # tells what "default" stands for on this node
            # This second HELLO asks for the node's identity. It comes last, since a joining node
            # may learn its cluster's id while RAFT.CLOCK waits.
            IDENTIFY,
        ]
        self.clock = ClusterClock()

        self._refresh_at = inf  # when `claim_refresh` next asks for a handshake
        self._given_in_turn = cycle(self.given)

        # Set when we fail over from a given address to a learned one. The given one may now lead to
        # a restored cluster, so the next refresh is due at once.
        self._has_left_given = False

        self.map = GroupMap(group)
        self.number: int | None = None  # the group's number, in the copies that `group` makes
        self._reset_sessions_and_groups()

    def _reset_sessions_and_groups(self) -> None:
        self.sessions = Sessions(keeps_types=False)
        self.typed_sessions = Sessions(keeps_types=True)  # for calls to machines
        self._groups: dict[int | None, ClusterState] = {}

    def with_new_sessions(self) -> ClusterState:
        """A copy with its own sessions, for another client."""
        other = copy(self)
        other._reset_sessions_and_groups()
        return other

    def group(self, name: str, slot: int | None) -> ClusterState:
        """Return the state of the group that gets a command; without sharding, that is `self`.

        If the map must be fetched first, the result is a placeholder whose `number` is None, and
        which has all known addresses. A handshake with any of them updates the map and raises
        TryAgain, so the next attempt finds the real group. Raises CommandError if no group fits.
        """
        if not self.map.is_sharded:
            return self

        number = self.map.group_of(name, slot)
        known = self.map.members
        group = self._groups.get(number)
        if group is None:
            group = copy(self)
            group.number = number
            group.clock = ClusterClock()
            group.leader = KnownLeader()

            # Elsewhere, `GROUPS in self._handshake` tells these copies from the main state.
            group._handshake = [GROUPS if words == SLOTS else words for words in self._handshake]
            group.current = self.current if number is None else known.get(number, self.given)[0]
            group = self._groups.setdefault(number, group)  # another thread may have been faster

        if number is None:
            group.members = list(dict.fromkeys(chain(self.given, *known.values())))
        else:
            group.members = known.get(number, group.members)
        return group

    # Connections

    def member_for(self, lane: Lane) -> Address:
        """The member to which a lane's connections should lead now."""
        return (self.leader.address if lane == LEADER else None) or self.current

    def handshake(self, lane: Lane) -> tuple[bytes, int]:
        """The handshake for a new connection, and the number of replies to expect."""
        commands = self._handshake if lane == COMMANDS else [*self._handshake, PACKED]
        return b"".join(map(encode_command, commands)), len(commands)

    def recognize(self, member: Address, replies: Sequence[Any]) -> KnownCluster | None:
        """Return the client's cluster, or None if `_census.investigate` must judge this node.

        The cluster is returned if the handshake shows that the node belongs to it, or has an error
        that `finish_handshake` will raise. A new client, whose cluster has no `ids` yet, may choose
        its cluster here.
        """
        cluster = self.binding.cluster

        if is_login_refused(replies):
            return None if cluster.ids else cluster

        # A node that could not read the clock does not serve, so `finish_handshake` will reject it.
        # Its identity only matters to a client that already has a cluster to compare it with.
        node = self.identity_in(replies)
        if node is None or (isinstance(replies[CLOCK_REPLY], ReplyError) and not cluster.ids):
            return cluster

        if not cluster.ids and self.is_undisputed(member, node, replies):
            self.binding.begin({member: node})
        return cluster if cluster.recognizes(node) else None

    def identity_in(self, replies: Sequence[Any]) -> NodeIdentity | None:
        """A node's description of itself, from its handshake."""
        return NodeIdentity.from_hello(replies[self._handshake.index(IDENTIFY)])

    def is_undisputed(self, member: Address, node: NodeIdentity, replies: Sequence[Any]) -> bool:
        """Whether a new client can take this node's cluster without asking its other addresses.

        It can if more than half of the given addresses are members of that cluster. Exactly half is
        enough unless the node is the only member. Such a node may have lost its files and founded
        an empty cluster, while the other half leads to the real one.
        """
        # `node.group` is the id of the node's own Raft cluster, not a group's number. It differs
        # from `node.cluster` only with sharding. `_members_in` can read neither a sharded cluster's
        # CLUSTER SLOTS nor RAFT.GROUPS, so then we count only this node as a member.
        has_groups = node.cluster != node.group or GROUPS in self._handshake
        members = {member} if has_groups else {member, *_members_in(replies[MEMBERS_REPLY])}
        inside_count = len(set(self.given) & members)
        outside_count = len(set(self.given) - members)
        if inside_count == outside_count:
            return node.member_count > 1
        return inside_count > outside_count

    def known_addresses(self) -> list[Address]:
        """The given addresses, and those of the members of all groups."""
        return list(dict.fromkeys(chain(self.given, self.members, *self.map.members.values())))

    def finish_handshake(
        self, member: Address, replies: Sequence[Any], sent: float, received: float
    ) -> None:
        """Process the handshake's replies and timing. Raises RaftException if it was refused."""
        self._check_mode(replies[LOGIN_REPLY])
        self._raise_if_refused(replies)

        self.kinds.clear()  # the program may have been upgraded
        is_right_group = True
        if GROUPS in self._handshake:
            group_of_node = self.map.learn(replies[MEMBERS_REPLY])
            is_right_group = self.number is not None and group_of_node == self.number
        else:
            self._learn_members(member, replies[MEMBERS_REPLY], received)

        # If this address leads to another cluster one day, `_binding` asks what became of the node.
        if member in self.given and (node := self.identity_in(replies)):
            self.binding.cluster.sightings[member] = Sighting(node, self.known_addresses())
        if not is_right_group:
            raise TryAgain("it is not known to be in the right group")

        self.clock.sample(replies[CLOCK_REPLY], sent, received)
        leader = self._leader_in(replies[MEMBERS_REPLY])
        self.leader.learn(leader, member, replies[LEVEL_REPLY], received)
        # A handshake does not put off the refresh, which also checks a given address. A client that
        # keeps opening connections for waiting calls would otherwise never do that.
        self._refresh_at = min(self._refresh_at, received + REFRESH_SECONDS)

    def claim_refresh(self, member: Address, now: float) -> Sequence[Address]:
        """Return the addresses with which a caller who uses `member` should repeat the handshake.

        Usually there are none. When a refresh is due, the caller who gets it must carry it out.

        Only a handshake lists the members. Suppose an operator replaces A, B and C in turn with D,
        E and F. Without refreshes, a client that stays connected to C would know no live address
        once C is gone. A client that uses a learned address also checks one of its given ones, or
        it would never notice that those lead to a restored cluster.
        """
        if now < self._refresh_at and not self._has_left_given:
            return ()
        self._refresh_at = now + REFRESH_SECONDS
        self._has_left_given = False
        return [member] if member in self.given else [member, next(self._given_in_turn)]

    def may_reuse(self, cluster: object) -> bool:
        """Whether a connection whose handshake has found `cluster` can take the next attempt.

        It cannot if the client has changed clusters. Nor can it if our estimate of the cluster's
        clock has proved wrong, since only a new handshake measures that again.
        """
        return cluster is self.binding.cluster and self.clock.is_known

    def _check_mode(self, hello: Any) -> None:
        """Note whether the cluster is sharded, and raise TryAgain if we had assumed otherwise.

        A new client assumes that it is not. The next attempt sends the right kind of handshake.
        """
        if isinstance(hello, dict):
            self.map.is_sharded = hello.get("mode") == "cluster"
            if self.map.is_sharded != (GROUPS in self._handshake):
                raise TryAgain(f"the node is in {hello.get('mode')} mode")

    def _raise_if_refused(self, replies: Sequence[Any]) -> None:
        """Raise the first error in a handshake, except for commands that we can do without."""
        # Only a connection for calls has a reply to PACKED.
        for words, reply in zip([*self._handshake, PACKED], replies, strict=False):
            if not isinstance(reply, ReplyError):
                continue
            if words == SLOTS and reply.code == NoPerm.code:
                self._warn_of_one_member()
                continue
            if words == DETAILS:
                continue  # the user lacks that permission, and gets plain errors
            raise failure_of(reply, self.failures)

    def _learn_members(self, asked: Address, reply: Any, now: float) -> None:
        found = _members_in(reply)

        # A single node with a Unix socket may open no port. Another server may have its address.
        if asked.is_unix and len(found) == 1:
            found = []

        # If we use TLS and no announced port is among the given ones, we take them for ports
        # without TLS, to which we could not connect.
        if self.context is not None and not self._ports(found) & self._ports(self.given):
            found = []

        # Just after an election, a node lists only those that it has heard from. So we forget a
        # member only if it stays unlisted for a while, or the client has changed clusters.
        unlisted = {}
        if self._members_of is self.binding.cluster:
            for member in self.members:
                since = self._unlisted_since.get(member, now)
                if member not in found and now < since + REFRESH_SECONDS:
                    unlisted[member] = since
        self._members_of = self.binding.cluster
        self._unlisted_since = unlisted

        # Keep the given addresses: the announced ones may only work inside the cluster's network.
        self.members = list(dict.fromkeys([*self.given, *found, *unlisted]))

    def _leader_in(self, reply: Any) -> Address | None:
        """The leader's address, from the members that a handshake has just taught us."""
        if self.number is not None:
            return next(iter(self.map.members[self.number]), None)
        if isinstance(reply, ReplyError):
            return None

        # We prefer the name that the program has given. It may be the only one that works, as with
        # a container's published port, or the name in a certificate.
        host, port, leader_id, *_ = reply[0][2]
        for address, sighting in list(self.binding.cluster.sightings.items()):
            if node_id(sighting.node.nid) == leader_id and address in self.given:
                return address
        announced = Address(host, port)
        return announced if announced in self.members else None

    def _warn_of_one_member(self) -> None:
        if len(self.given) == 1 and not self._has_warned:
            self._has_warned = True
            logger.warning(
                "this client's user may not list the members, so its calls fail while %s is down. "
                "Give the user +cluster|slots, or give the client all addresses",
                self.given[0],
            )

    @staticmethod
    def _ports(members: Iterable[Address]) -> set[int]:
        return {member.port for member in members}

    def leave_leader(self, member: Address, now: float) -> None:
        """After a failure on `member`, stop using it as the leader, and soon ask who leads."""
        if self.leader.give_up(member, now) and member != self.current:
            self._refresh_at = now

    def leave(self, member: Address) -> None:
        """Move on to the next member after a failure on this one.

        If ten commands fail on the same member, only the first one moves the client on.
        """
        if member == self.current:
            members = self.members
            if not self.map.is_sharded:
                # After CLUSTER UNGROUP, the given addresses may all be those of removed groups.
                members = list(dict.fromkeys(chain(members, self.map.members.get(0, ()))))
            at = members.index(member) + 1 if member in members else 0
            self.current = members[at % len(members)]
            if member in self.given and self.current not in self.given:
                self._has_left_given = True

            # We have reached the end of the group's list. The group may have other members by now,
            # or be gone, so fetch the map again.
            if at == len(members) and self.number is not None:
                self.map.stale_groups.add(self.number)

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

        # A description begins with the name, the arity, the flags and the first key's position.
        flags = described[2]
        is_write = "write" in flags or name.lower() in UNFLAGGED_WRITES
        if self.map.is_sharded and name.lower() == "function":
            # With sharding, FUNCTION is no ordinary write to one group's log, but a change that the
            # groups pass on to each other. So it gets no session, and is an exception to the rule
            # that a write runs only once. Such a cluster accepts a repeated LOAD or DELETE without
            # an error, but a retry can undo a change that another client made in between.
            is_write = False
        kind = CommandKind(is_write, "readonly" in flags, "blocking" in flags, key_at=described[3])
        self.kinds[name] = kind
        return kind

    def end_session_commands(self) -> list[tuple[ClusterState, bytes]]:
        """The commands that end all sessions, each with the group to send it to."""
        sessions = [*self.sessions.close(), *self.typed_sessions.close()]
        if not self.map.is_sharded:
            return [(self, encode_command(words)) for words in end_session_commands(sessions)]

        # A session may have written to any group that we have used. If a group forgot it too early,
        # a delayed copy of a write could run again. `latest` is the furthest deadline of its writes
        # by our clock, and the command carries `latest_ms`, that time by the group's.
        found = []
        for number, group in list(self._groups.items()):
            if number in self.map.members and group.clock.is_known:
                for session in sessions:
                    session.latest_ms = group.clock.time_ms(session.latest + CLOCK_MARGIN_SECONDS)
                found += [
                    (group, encode_command(words)) for words in end_session_commands(sessions)
                ]
        return found


# Connections with the same key are interchangeable.
type PoolKey = tuple[ClusterState, Lane]


class ClusterOperation(Operation):
    """One command of a client. Each attempt sets `member` and `lane` to the way that it takes.

    The base class has the session of a write (`_session`, None before the first attempt is
    encoded). `_may_have_happened` says whether an attempt may have had an effect, and `_refusal`
    builds an error that says that none had.

    Its `failed` calls three methods that we override. `_is_transient` says whether an error is
    worth a retry. If so, the error is stored in `_last_error`, and `_pause` prepares the next
    attempt. If the pause would end after the timeout, `timed_out` builds the final error.
    """

    __slots__ = (
        "_cluster",
        "_group",
        "_packed",
        "_redirection",
        "_sent_to",
        "_unconfirmed_moved",
        "is_slow",
        "lane",
        "member",
        "slot",
    )

    def __init__(
        self,
        cluster: ClusterState,
        words: Sequence[Any],
        kind: CommandKind,
        now: float,
        seconds: float,
    ) -> None:
        sessions = cluster.sessions if kind.method is None else cluster.typed_sessions
        Operation.__init__(self, sessions, cluster.clock, words, kind, now, seconds)
        self.member = cluster.current
        self.lane: Lane = COMMANDS
        self.slot: int | None = None
        self.is_slow = False  # if set, wait for the whole timeout, and not just for `silence`
        self._cluster = self._group = cluster
        self._packed: list[Any] | None = None  # a call to a machine, once it is encoded

        # A MOVED that came before we knew of any groups. It makes `map.moved` assume sharding, but
        # a Lua script can return the same error. The next handshake shows which it was.
        self._unconfirmed_moved: ReplyError | None = None
        self._redirection: Moved | None = None  # the latest error that was a redirection
        self._sent_to: object = None  # the `KnownCluster` of the earlier attempts

    def route(self) -> ClusterState:
        """Set `member` and `lane` for the next attempt. Returns its group. Raises RaftException."""
        # We took a MOVED for a sign of groups, but a handshake has since shown that there are none.
        # So it was a script's own error, which belongs to the caller.
        if self._unconfirmed_moved is not None and not self._cluster.map.is_sharded:
            raise failure_of(self._unconfirmed_moved, self._cluster.failures, self.kind.module)

        # The second test brings us back to the main state if the cluster no longer has groups.
        if self._cluster.map.is_sharded or self._group is not self._cluster:
            if self.slot is None:
                self.slot = guess_slot(self.words, self.kind.key_at)
            before = self._group
            self._group = self._cluster.group(str(self.words[0]), self.slot)
            self.clock = self._group.clock
            if self._session is not None and self._group is not before:
                self._session.until_ms = 0  # convert the deadline again, for this group's clock

        group = self._group
        kind = self.kind
        self.member = group.current
        if kind.method is not None:
            # A blocking call mostly waits, which it can do on any node.
            leader = group.leader.address if kind.is_write and not kind.waits else None
            if leader is None or leader == self.member or group.map.stays_home:
                self.lane = CALLS
            else:
                self.lane = LEADER
                self.member = leader
        return group

    def connect_seconds(self, now: float) -> float:
        """How long the attempt may wait for a connection."""
        if self.lane == LEADER:
            return min(LEADER_WAIT_SECONDS, LEADER_WAIT_FRACTION * self.left(now))
        return self.left(now)

    def not_connected(self, error: Exception) -> Exception:
        """Return the error for `failed`, if the attempt got no connection.

        A leader's refusal is never final, since our own member has accepted this client.
        """
        return TryAgain(str(error)) if self.lane == LEADER else error

    def enter(self, cluster: object) -> None:
        """Record that the next attempt goes to `cluster`, the `KnownCluster` of its connection.

        Raises Uncertain, which is final, if an earlier attempt may have run in another cluster. A
        restored cluster may have no record of that attempt, and would run the write a second time.
        """
        if cluster is not self._sent_to:
            if self._sent_to is not None and self._may_have_happened():
                raise Uncertain(
                    f"{self.name} was not answered before this client changed to another cluster, "
                    "as after a restore: it may have happened"
                )
            if self._session is not None:
                self._session.until_ms = 0  # that cluster has its own clock
            self._sent_to = cluster

    def frame(self, now: float) -> bytes:
        """Encode an attempt. A write gets its session, number and deadline. Raises CommandError."""
        words = self.words if self.kind.method is None else self._packed
        if words is None:
            words = self._packed = packed(self.words)
            if self.kind.is_write:
                self.hash_as(words[1], words[0].encode())
        return encode_checked([*self.envelope(now), *words])

    def read(self, reply: Any) -> Any:
        """Return the answer in a reply. An error is returned too, and must go to `failed`."""
        if isinstance(reply, ReplyError):
            return self._error_in(reply)

        method = self.kind.method
        if method is None:
            return reply

        # If the return type contains records such as dataclasses (`packs_answers`), and the msgpack
        # is a list or a dict (`has_parts`), leave it packed. `client[Orders]` decodes it straight
        # into that type, which is faster than building dicts first.
        if method.answer.traits.packs_answers and has_parts(reply):
            return PackedAnswer(reply)
        try:
            return unpack_plain(reply)
        except (TypeError, ValueError, RecursionError) as error:
            return CommandError(f"{self.name} ran, but its answer cannot be read: {error}")

    def _error_in(self, reply: ReplyError) -> RaftException:
        """Turn an error reply into an exception. A redirection also reroutes the next attempt."""
        # Any group but 0 answers a machine's command with "ASK 0 ...". The pseudo-slot MACHINE
        # sends the next attempt to group 0.
        if self._group.number and is_machine_redirection(reply):
            self.slot = MACHINE
            self._redirection = Moved(str(reply))
            return self._redirection

        moved = redirection(reply)
        if moved is None:
            return failure_of(reply, self._cluster.failures, self.kind.module)
        self._unconfirmed_moved = reply if self._group is self._cluster else None
        return self.redirected(moved)

    def redirected(self, moved: Moved) -> Moved:
        """Route the next attempt as a node's MOVED says, and return that error.

        `_is_transient` tests for this very object, and not for its class. A program's own error,
        such as "MOVED to Paris", has the same code but must be final. `_error_in` passes us only
        the full form, "MOVED slot host:port". For a script that imitates that too, see `route`.
        """
        self.slot = self._cluster.map.moved(str(moved))
        self._redirection = moved
        return moved

    def failed(
        self, error: BaseException, now: float, is_lost: bool = False, has_no_node: bool = False
    ) -> float | BaseException:
        """Return the seconds to wait before the next attempt, or the error for the caller.

        `is_lost` means that the attempt was sent, and got no answer. Clients never set
        `has_no_node`, which is for a node that moves between the processes of a web server.
        """
        # Silence may mean a dead node or a slow read. After the first timeout we try the next
        # member, and give it all the remaining time. With a `silence` of 5 s, a read that takes 7 s
        # would otherwise be given up and started again on every member.
        if is_lost and isinstance(error, TimeoutError):
            self.is_slow = self.kind.is_read and not self.kind.waits
        if error is not self._redirection and self._is_transient(error):
            self._group.leave_leader(self.member, now)
        return Operation.failed(self, error, now, is_lost, has_no_node)

    def pause_after(self, error: BaseException, now: float, is_lost: bool = False) -> float:
        """Return the seconds to wait before the next attempt, or raise the final error."""
        outcome = self.failed(error, now, is_lost)
        if isinstance(outcome, BaseException):
            raise outcome
        return outcome

    def _is_transient(self, error: BaseException) -> bool:
        return error is self._redirection or Operation._is_transient(self, error)

    def _pause(self, member_count: int = 1) -> float:
        """Fail over, unless the member has only redirected us. Returns the backoff in seconds.

        `member_count` is there only to match the base class. We pass the size of the group instead,
        so that each member is tried once before the first pause.
        """
        if self._last_error is not self._redirection:
            self._group.leave(self.member)
        return Operation._pause(self, len(self._group.members))

    def closed(self) -> RaftException:
        """The error when the client was closed."""
        if self._may_have_happened():
            return Uncertain("this client was closed before the answer came")
        return RaftException("this client is closed")

    def timed_out(self, is_in_flight: bool = False) -> RaftException:
        """Build the error for a timeout. Its class says whether the command may have happened."""
        seconds = f"{self._seconds:g} s"
        last = self._last_error
        what = "the command timed out" if last is None else str(last) or type(last).__name__

        if self._may_have_happened(is_in_flight):
            # A write's deadline comes before the timeout, so a delayed copy will be refused.
            never = ", but it will not happen later" if self.kind.is_write else ""
            error: RaftException = Uncertain(
                f"{self.name} was not answered within {seconds}: it may have happened{never} (the "
                f"last try, at {self.member}: {what})"
            )
        elif self.is_slow:
            error = self._refusal(
                f"{self.name} was not answered within {seconds} ({self.member}: {what}); if it "
                "takes that long, give the client a longer `timeout` and `silence`"
            )
        else:
            error = self._refusal(
                f"{self.name} did not happen: no member took it within {seconds} "
                f"({self.member}: {what})"
            )
        error.__cause__ = last
        return error
