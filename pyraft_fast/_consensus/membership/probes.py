"""The question that a node asks when it looks for a cluster, and the answers to it."""

from collections.abc import Mapping
from typing import Annotated

from msgspec import Meta, Struct, structs

from pyraft_fast._base.serialization import Unsigned, convert
from pyraft_fast._consensus.transport.frames import Incarnation, Name

type Answers = Mapping[str, ProbeReply | None]  # by address; None stands for silence


class Probe(Struct, frozen=True):
    """The arguments of a probe. `loader` is the caller's address, if it has a backup to load.

    A caller that is a cluster of one gives its `addr` and `cluster`; see `other_clusters`.
    """

    loader: Name = ""
    addr: Name = ""
    cluster: Unsigned = 0


class ProbeReply(Struct, frozen=True):
    """A node's answer to a probe. A *new* node has no cluster yet, and so has 0 in `cluster`.

    A new node describes the cluster that it would found, and a member the one that it has seen
    founded on a backup. A member leaves those fields empty after a restart, or without a backup.

    - `listing`: the ids of that cluster's founders. A new node shows them once all have answered.
    - `backup`: identifies the contents of that cluster's first data.
    - `loads`: the node is new, and has a backup to load.
    - `is_restored`: that backup comes from `restore`, and not from `-l`.
    - `names`: the listed host names under which it has found other nodes.
    - `observes`: it will not be a voter.
    """

    nid: Name
    addr: Name
    incarnation: Incarnation
    cluster: Unsigned
    loads: bool
    removed: bool
    listing: Annotated[tuple[str, ...], Meta(max_length=256)]
    leader_addr: Name
    backup: Name = ""
    names: Annotated[tuple[str, ...], Meta(max_length=256)] = ()
    observes: bool = False
    is_restored: bool = False

    def is_same(self, other: ProbeReply) -> bool:
        """Whether both answers come from one node, perhaps under two addresses."""
        return self.nid == other.nid and self.incarnation == other.incarnation

    def value(self) -> dict[str, object]:
        """The fields as they are sent."""
        return structs.asdict(self)


def read_answer(value: dict[str, object]) -> ProbeReply:
    """Parse an answer from a received map. Raises ProtocolError."""
    return convert(value, ProbeReply, "an answer to a probe")
