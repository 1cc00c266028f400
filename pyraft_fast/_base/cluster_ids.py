"""Draws the ids of Raft clusters: 64 random bits, of which the lowest records the cluster's origin.

An id is even if `recover` has made the cluster, and odd otherwise. Clients need to know, because a
recovered cluster replaces its parent, while a restored one may be a copy that runs beside it. As
part of the id, that fact is in every list of ancestors, and nodes of earlier releases pass it on.
Those releases drew only odd ids.
"""

import hashlib
from collections.abc import Sequence
from itertools import pairwise
from random import Random


def new_cluster_id(rng: Random) -> int:
    """Draw the id of a cluster that is founded, either empty or on a backup."""
    return rng.getrandbits(64) | 1


def recovered_cluster_id(rng: Random) -> int:
    """Draw the id of a cluster that `recover` makes. It is never 0, which means no cluster."""
    return rng.randrange(2, 2**64, 2)


def replaced_clusters(ancestors: Sequence[int], cluster: int) -> list[int]:
    """Return those of a cluster's ancestors, given oldest first, that `recover` has replaced."""
    return [parent for parent, child in pairwise([*ancestors, cluster]) if child % 2 == 0]


def node_id(nid: str) -> str:
    """The 40 hex digits by which CLUSTER names a node."""
    name = str(nid).encode("utf-8", "surrogateescape")
    return hashlib.sha1(name, usedforsecurity=False).hexdigest()
