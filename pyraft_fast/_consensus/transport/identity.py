"""A node's identity, and the greeting that carries it.

Names (`nid`) can be reused and addresses can change, so neither identifies a node. What does is its
incarnation, a random number chosen when its files are created, together with the cluster's random
id. A link carries messages only after both sides have agreed on all of these.
"""

from collections.abc import Awaitable
from typing import Annotated, Final, NamedTuple, Protocol

from msgspec import Meta, Struct, structs

from pyraft_fast._base.limits import ELECTION_TIMEOUT_MS_MAX
from pyraft_fast._base.serialization import Unsigned, convert
from pyraft_fast._consensus.transport.frames import MAGIC, Incarnation, Name, Word
from pyraft_fast._consensus.transport.frames import Refusal as Refusal
from pyraft_fast._consensus.transport.handshake import Authenticator
from pyraft_fast._consensus.transport.receiver import Caller
from pyraft_fast._native._wire import VERSION, Frame
from pyraft_fast._raft.work import DEFAULT_PRIORITY
from pyraft_fast.errors import ProtocolError

ENDLESS: Final = 2**64 - 1

# Reasons for refusing a greeting. "removed", "old" and "twice" are permanent.
REFUSED_CLUSTER: Final = "cluster"
REFUSED_NODE: Final = "node"
REFUSED_REMOVED: Final = "removed"
REFUSED_JOINING: Final = "joining"
REFUSED_OLD: Final = "old"  # it has forgotten what it promised; see `rollback_detector`
REFUSED_TWICE: Final = "twice"  # it runs elsewhere, too

REMOVED_TEXT: Final = (
    "this node was removed from the cluster and serves no writes or reads; stop it, and to let it "
    "join again as a new member, delete its files first"
)


class Identity(NamedTuple):
    """How other nodes identify a node. `cluster` and `incarnation` are 0 until it has them."""

    cluster: int
    nid: str
    addr: str
    incarnation: int


class StartInfo(NamedTuple):
    """One run of a node: its start number, the previous one, its last log index, and settings.

    Start numbers increase and are never reused.
    `last` is ENDLESS in sync modes that may lose acknowledged entries, which disables that check.
    `home_index` is a committed index at which the cluster had the node's present address, or 0.
    The remaining fields are those of `PeerSettings`.
    """

    start: int = 0
    before: int = 0
    last: int = ENDLESS
    lease_ms: int = 0
    priority: int = DEFAULT_PRIORITY
    commits_alone: bool = False
    home_index: int = 0


class Hello(NamedTuple):
    """The first frame on a link: who is calling, and whom it expects to reach."""

    caller: Identity
    to_nid: str
    to_incarnation: int
    start_info: StartInfo = StartInfo()

    def header(self) -> dict[str, object]:
        """The fields as they are sent."""
        sent = _Greeting(MAGIC, VERSION, *self.caller, self.to_nid, self.to_incarnation)
        return structs.asdict(sent) | self.start_info._asdict()


class _Greeting(Struct):
    """The header of a HELLO frame."""

    magic: Word
    version: Unsigned
    cluster: Unsigned
    nid: Name
    addr: Name
    incarnation: Incarnation
    to_nid: Name
    to_incarnation: Unsigned
    start: Unsigned = 0
    before: Unsigned = 0
    last: Unsigned = ENDLESS
    lease_ms: Annotated[int, Meta(ge=0, le=ELECTION_TIMEOUT_MS_MAX)] = 0
    priority: Annotated[int, Meta(ge=0, lt=2**31)] = DEFAULT_PRIORITY
    commits_alone: bool = False
    home_index: Unsigned = 0


def read_hello(header: object) -> Hello:
    """Parse a greeting from a received header. Raises ProtocolError."""
    got = convert(header, _Greeting, "a greeting")
    if got.magic != MAGIC:
        raise ProtocolError("a greeting from something that is not a pyraft-fast node")
    if got.version != VERSION:
        raise ProtocolError(f"a peer speaks version {got.version}, this node {VERSION}")
    caller = Identity(got.cluster, got.nid, got.addr, got.incarnation)
    start_info = StartInfo(*(getattr(got, name) for name in StartInfo._fields))
    return Hello(caller, got.to_nid, got.to_incarnation, start_info)


def judge_hello(me: Identity, hello: Hello, removed: tuple[int, ...]) -> Refusal | None:
    """Return why `hello` may not open a link to `me`, or None if it may.

    `removed` holds the incarnations that were removed from the cluster.
    """
    caller = hello.caller
    if me.cluster == 0:
        return Refusal(REFUSED_JOINING, f"node {me.nid} is starting, or looking for its cluster")
    if caller.cluster != me.cluster:
        return Refusal(
            REFUSED_CLUSTER,
            f"node {me.nid} at {me.addr} belongs to a different cluster ({me.cluster:016x}) than "
            f"node {caller.nid} ({caller.cluster:016x}); see with `pyraft-fast status` which of "
            "the two has your data, and only then empty the other's folder and start it with -e",
        )

    if hello.to_nid != me.nid:
        return Refusal(REFUSED_NODE, f"at {me.addr} there is node {me.nid}")
    if caller.incarnation in removed:
        return Refusal(
            REFUSED_REMOVED,
            f"node {caller.nid} was removed from the cluster; node {me.nid} says so",
        )
    if hello.to_incarnation not in (0, me.incarnation):
        return Refusal(
            REFUSED_NODE,
            f"node {me.nid} has been set up again since node {caller.nid} last heard from it",
        )
    if caller.nid == me.nid:
        return Refusal(REFUSED_NODE, f"node {me.nid} does not talk to itself")
    return None


class PeerHost(Protocol):
    """The node's interface for links. No method may block or wait for the disk."""

    @property
    def identity(self) -> Identity:
        """This node's current identity."""

    @property
    def start_info(self) -> StartInfo:
        """This node's start numbers and last index."""

    @property
    def auth(self) -> Authenticator | None:
        """The credentials that callers must present, if any."""

    def judge(self, hello: Hello) -> Refusal | None:
        """Return why this caller may not open a link, or None if it may."""

    def may_dial(self, address: str) -> bool:
        """Whether a link may be opened to `address`; see `membership.relocation`."""

    def caller_up(self, caller: Caller) -> None:
        """Called when another node has opened its link to this one."""

    def peer_frame(self, caller: Caller, frame: Frame) -> None:
        """Handle a frame from an open link. Raising ProtocolError closes the link."""

    def peer_part(self, caller: Caller) -> None:
        """Called when part of a frame has arrived on an open link."""

    def link_up(self, nid: str) -> None:
        """Called when our link to `nid` is ready for frames."""

    def link_down(self, nid: str) -> None:
        """Called when our link to `nid` has closed. Queued frames are lost."""

    def link_refused(self, nid: str, refusal: Refusal) -> None:
        """Called when node `nid` has refused our greeting."""

    def answer(self, op: str, args: dict[str, object]) -> Awaitable[dict[str, object]]:
        """Answer a request that arrived on a one-shot connection."""

    def log(self, level: int, text: str) -> None:
        """Log a message."""

    def crash(self, error: BaseException) -> None:
        """Stop the process because a callback raised `error`."""
