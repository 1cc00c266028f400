"""Only a write that asks for it is tried on its caller's node."""

from itertools import count

import pytest

from pyraft_fast import Machine, write
from tests.sim.cluster import Cluster

TICKETS = count()


class Raffle(Machine):
    players: dict[str, int]

    @write
    def play(self, player: str) -> bool:
        if next(TICKETS) % 50 == 0:
            self.players[player] = 1
        return player in self.players

    @write(idle=True)
    def join(self, player: str) -> int:
        if player not in self.players:
            self.players[player] = 0
        return len(self.players)


@pytest.fixture
def cluster():
    with Cluster(machines=[Raffle]) as made:
        yield made


def test_a_write_that_rarely_changes_anything_runs_once_per_call(cluster):
    client, first = cluster.client(cluster.follower()), next(TICKETS)
    assert sum(client.call("raffle.play", number) for number in range(200)) == 4
    assert next(TICKETS) == first + 201


def test_an_idle_write_skips_the_log_while_it_changes_nothing(cluster):
    client, applier = (
        cluster.client(cluster.follower()),
        cluster.leader().service.replica.log.applier,
    )
    for _ in range(200):
        client.call("raffle.join", "ann")
    index = applier.index
    assert [client.call("raffle.join", "ann") for _ in range(10)] == [1] * 10
    assert applier.index == index
    assert client.call("raffle.join", "bob") == 2
