"""The rules by which a node without files joins a cluster, or founds one. They do no I/O.

The risk is ending up with two clusters instead of one. So silence is never a reason to create a
cluster: a node keeps probing until every listed node has answered. If any of them belongs to a
cluster, the node joins it. If all are new and report the same list, the one with the smallest id
creates the cluster. The others see that in its next answer, and join.

A host name may resolve to several nodes, with more about to appear. The list then does not say how
many there will be, so the user has to (`expect`).

Nodes that were given a backup are preferred as founders, and must all have the same backup. It is
used only for a new cluster. A node that finds an existing cluster gets its data from there. So
nodes without a backup found no cluster while they are probed by an unlisted node that has one.

A node that `restore` has prepared joins only a cluster that it has helped to found on the same
backup, as when `restore` was run on all nodes. Otherwise a copy could run on production, even if
both come from one file. Members vouch for that until they restart. `-l` promises less, because it
may stay in a command line: a member that has lost its disk must get back in, even if the flag names
last night's backup. For the same reason, a restored node's backup wins over one from `-l`.

`join.Joiner` does the probing. After each round, it applies `unlisted_loader`, `decide` and
`unless_restored`, in that order.
"""

from collections.abc import Mapping, Sequence
from typing import NamedTuple

from pyraft_fast._consensus.membership.probes import Answers, ProbeReply
from pyraft_fast.errors import StartError


class Join(NamedTuple):
    """Join the cluster these addresses (leader first, if known) belong to."""

    cluster: int
    addresses: tuple[str, ...]


class Bootstrap(NamedTuple):
    """Create the cluster, for this many voters."""

    voters: int


class ProbeDelay(NamedTuple):
    """Probe again later because of `reason`. `is_wrong` means that an operator must step in."""

    reason: str
    is_wrong: bool = False


def listing_of(me: ProbeReply, answers: Answers) -> tuple[str, ...]:
    """The ids on this node's list, including its own, or nothing while any is unknown.

    Observers are left out, since they play no part in creating the cluster.
    """
    if not answers or None in answers.values():
        return ()
    voting = (a.nid for a in answers.values() if a is not None and not a.observes)
    return tuple(sorted({me.nid, *voting}))


def unlisted_loader(me: ProbeReply, answers: Answers, loader: str) -> ProbeDelay | None:
    """Keep the listed nodes from founding an empty cluster beside a restored node.

    `loader` is the address of a node with a backup that has probed this one lately, or "".
    """
    has_data = any(a and (a.loads or a.cluster) for a in (me, *answers.values()))
    if has_data or not loader:
        return None
    return ProbeDelay(
        f"the node at {loader} has a backup to load, but is not listed here, so a new "
        "cluster would be empty. Give all nodes the same list with -e, or stop that node",
        True,
    )


def decide(
    me: ProbeReply,
    answers: Answers,
    given: Mapping[str, str],
    expect: int = 0,
    groups: Sequence[str] = (),
) -> Join | Bootstrap | ProbeDelay:
    """Decide what to do after a round of probes.

    `answers` maps each listed address to its answer or None, and may include this node. `given`
    maps addresses to the ids that the list specifies. `groups` are the listed names behind which
    more nodes may appear. `expect` is the minimum number of founders, or 0 if not specified.
    """
    others = [a for a in answers.values() if a is not None and not a.is_same(me)]
    wrong = _contradiction(me, answers, given)
    if wrong:
        return ProbeDelay(wrong, True)

    settled = [a for a in others if a.cluster]
    clusters = {a.cluster for a in settled}
    if len(clusters) > 1:
        names = ", ".join(f"{a.nid} in {a.cluster:016x}" for a in settled)
        return ProbeDelay(f"the listed nodes belong to different clusters: {names}", True)
    alive = [a for a in settled if not a.removed]
    if alive:
        leaders = [a.leader_addr for a in alive if a.leader_addr]
        addresses = tuple(dict.fromkeys([*leaders, *(a.addr for a in alive)]))
        return Join(clusters.pop(), addresses)
    if settled:
        reason = f"node {settled[0].nid} was removed from its cluster; empty its folder first"
        return ProbeDelay(reason, True)

    # No node that has answered belongs to a cluster.
    if me.observes:
        return ProbeDelay("this node will have no vote, so the others must create the cluster")
    others = [a for a in others if not a.observes]
    if groups and not expect:
        return ProbeDelay(
            f"{groups[0]} may resolve to more nodes than have started; give each node the number "
            "of founding nodes, as in --expect 3",
            True,
        )
    return _may_found(me, others, answers, expect)


def _may_found(
    me: ProbeReply,
    others: Sequence[ProbeReply],
    answers: Answers,
    expect: int,
) -> Bootstrap | ProbeDelay:
    silent = [address for address, answer in answers.items() if answer is None]
    if silent:
        return ProbeDelay(f"no answer yet from {', '.join(silent)}")
    mine = listing_of(me, answers)
    if not mine:
        return ProbeDelay("the member list does not resolve to any address yet")
    if len(mine) < expect:
        return ProbeDelay(f"{len(mine)} of {expect} nodes are up: {', '.join(mine)}")

    # Nodes agree on the smallest id only if their lists are equal. If node 1 listed {1, 2} and
    # node 2 listed {2, 3}, each would found a cluster.
    for other in others:
        if other.listing != mine:
            theirs = ", ".join(other.listing) or "not complete yet"
            reason = f"node {other.nid}'s list ({theirs}) is not ours ({', '.join(mine)})"
            return ProbeDelay(reason, bool(other.listing) and not expect)

    loading = [a for a in (me, *others) if a.loads]
    # With equal backups we choose the founder as release 0.12 does, or two nodes might found.
    if len(_backups_of(loading)) > 1:
        loading = [a for a in loading if a.is_restored] or loading
    if len(backups := _backups_of(loading)) > 1:
        shown = "; ".join(f"node {nid}: {backup}" for backup, nid in sorted(backups.items()))
        how = "to `restore`" if loading[0].is_restored else "with -l"
        reason = f"different files were given {how} ({shown}); give all nodes the same, or one"
        return ProbeDelay(reason, True)

    founder = min(loading or [me, *others], key=lambda a: a.nid)
    if founder.nid != me.nid:
        return ProbeDelay(f"node {founder.nid} will found the cluster")
    return Bootstrap(len(mine))


def _backups_of(nodes: Sequence[ProbeReply]) -> dict[str, str]:
    """The different backups of these nodes, each with the id of a node that has it."""
    return {node.backup: node.nid for node in nodes if node.backup}


def _contradiction(me: ProbeReply, answers: Answers, given: Mapping[str, str]) -> str:
    seen: dict[str, ProbeReply] = {}
    for address, answer in answers.items():
        if answer is None:
            continue
        if given.get(address, answer.nid) != answer.nid:
            return f"{address} is listed as node {given[address]}, but is node {answer.nid}"
        if answer.nid == me.nid and not answer.is_same(me) and answer.cluster == 0:
            return f"{answer.addr} calls itself {answer.nid} too; ids must differ"
        earlier = seen.setdefault(answer.nid, answer)
        if earlier.incarnation != answer.incarnation:
            return f"{earlier.addr} and {answer.addr} are both called {answer.nid}"
    return ""


def with_same_backup(me: ProbeReply, answers: Answers) -> list[ProbeReply]:
    """The other nodes that have this node's backup, or whose cluster was founded on it."""
    others = [a for a in answers.values() if a is not None and not a.is_same(me)]
    return [a for a in others if me.loads and a.backup == me.backup]


def fellow_founders(me: ProbeReply, answers: Answers) -> tuple[str, ...]:
    """The founders of a cluster on this node's backup, if a member counts this node among them."""
    members = (a for a in with_same_backup(me, answers) if a.cluster)
    return next((a.listing for a in members if me.nid in a.listing), ())


def unless_restored(found: Join, me: ProbeReply, answers: Answers) -> Join | ProbeDelay:
    """Keep a restored node out of a cluster that was founded without it. Raises StartError."""
    if not me.is_restored or fellow_founders(me, answers):
        return found
    if None not in answers.values():
        raise StartError(_why_not_joined(found))
    # The silent node may be the founder, and the only one that knows the backup.
    return ProbeDelay(_why_not_joined(found), True)


def _why_not_joined(found: Join) -> str:
    return (
        f"this node was restored to begin a new cluster, but finds cluster {found.cluster:016x} at "
        f"{', '.join(found.addresses)}, and does not join it. To look at the data, add --drill. "
        "For a separate cluster, take those nodes out of -e or `members`. To replace that cluster, "
        "stop its nodes and move their folders away. To join it, use an empty folder"
    )
