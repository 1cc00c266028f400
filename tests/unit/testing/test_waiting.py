"""An expiring lock with waiters, which combines time, blocking calls and faults."""

import pytest

from pyraft_fast import Machine, RaftException, read, write
from pyraft_fast.machines._state.tables import Table
from pyraft_fast.testing import Cluster, fuzz


class Locks(Machine):
    owners: Table[str, str]

    @write(waits=True)
    def take(self, name: str, owner: str, seconds: float = 0) -> bool:
        if self.owners.get(name, owner) != owner:
            self.wait(seconds, False)
        self.owners[name] = owner
        self.owners.expire(name, 5)
        return True

    @write
    def free(self, name: str) -> None:
        del self.owners[name]

    @read
    def owner(self, name: str) -> str | None:
        return self.owners.get(name)


def test_a_waiter_gets_a_lock_when_it_expires_or_is_freed(cluster: Cluster) -> None:
    locks, later = cluster[Locks], cluster.later[Locks]
    assert locks.take("door", "ann")
    assert not locks.take("door", "bob")
    bob = later.take("door", "bob", 60)
    cluster.pass_time(4)
    assert not bob.done()
    cluster.pass_time(1)
    assert bob.get() is True
    cid = later.take("door", "cid", 60)
    cluster.change_leader()
    locks.free("door")
    assert cid.get() is True
    assert locks.take("door", "dan", 60)  # waits until the lock expires


def test_a_waiter_fails_when_its_node_restarts(cluster: Cluster) -> None:
    cluster[Locks].take("door", "ann")
    bob = cluster.later[Locks].take("door", "bob", 60)
    cluster.restart()
    with pytest.raises(RaftException, match="was restarted"):
        bob.get()
    assert cluster[Locks].owner("door") == "ann"


def test_waiting_callers_do_not_let_nodes_differ() -> None:
    fuzz(Locks, examples=30)


@pytest.mark.parametrize("nodes", [1, 2, 5])
def test_a_cluster_has_as_many_nodes_as_one_likes(nodes: int) -> None:
    with Cluster(Locks, nodes=nodes) as cluster:
        cluster[Locks].take("door", "ann")
        cluster.restart()
        cluster.change_leader()
        assert cluster[Locks].owner("door") == "ann"


def test_wrong_uses_are_refused(cluster: Cluster) -> None:
    with pytest.raises(RaftException, match="not a subclass of Machine"):
        cluster[int]  # type: ignore[type-var]
    with pytest.raises(TypeError, match="missing a required argument"):
        cluster[Locks].take()  # type: ignore[call-arg]
    with pytest.raises(AttributeError, match="has no command 'steal'"):
        cluster[Locks].steal()  # type: ignore[attr-defined]
    with pytest.raises(TypeError, match=r"must be \[function, flags, min, max\]"):
        cluster.handlers["cas"] = 3
    with pytest.raises(ValueError, match="time cannot go back"):
        cluster.pass_time(-1)
    with pytest.raises(ValueError, match="there is no node 9"), cluster.cut(9):
        pass
    with pytest.raises(RaftException, match="needs at least one node"):
        Cluster(nodes=0)
