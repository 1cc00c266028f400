"""While releases differ, code that knows the added fields runs the writes."""

from dataclasses import dataclass, replace
from itertools import count

import pytest

from pyraft_fast import Machine, Timers, read, write
from pyraft_fast._base.serialization import packb
from pyraft_fast._ipc.notes import NoteKind
from tests.sim.cluster import Cluster

RUNS = count()


@dataclass
class Booking:
    guest: str
    state: str = "open"


@dataclass
class PaidBooking(Booking):
    paid: bool = False


class Hall(Machine):
    seats: dict[str, Booking]
    timers: Timers
    kind = Booking

    @write
    def book(self, seat: str, guest: str) -> str:
        next(RUNS)
        self.seats[seat] = self.kind(guest)
        return type(self).__name__

    @write
    def put(self, seat: str, booking: Booking) -> Booking:
        self.seats[seat] = booking
        return booking

    @write
    def file(self, seat: str) -> None:
        self.seats["filed"] = replace(self.seats[seat], state="used")

    @write
    def file_later(self, seat: str) -> None:
        self.timers.after(0.1).file(seat)

    @write
    def rename(self, seat: str, guest: str) -> None:
        self.seats[seat].guest = guest


class PaidHall(Hall, name="hall"):
    seats: dict[str, PaidBooking]
    kind = PaidBooking

    @write
    def put(self, seat: str, booking: PaidBooking, note: str = "") -> PaidBooking:
        self.seats[seat] = booking
        return booking

    @write
    def rename(self, seat: str, guest: str, title: str) -> None:
        self.seats[seat].guest = f"{title} {guest}"

    @write
    def sell(self, seat: str, guest: str) -> None:
        self.seats[seat] = PaidBooking(guest, paid=True)

    @read
    def payers(self) -> list[str]:
        return [f"{seat} {booking.guest}" for seat, booking in self.seats.items() if booking.paid]


def lead(cluster, node):
    if cluster.leader() is not node:
        cluster.client(node).call("raft", "transfer", node.nid)
        cluster.run_until(lambda: node.role == "leader")


def deploy(cluster, node, kind):
    cluster.wait_ready(cluster.restart(node, machines=[kind]))


@pytest.fixture
def cluster():
    """The last node has the added field, and Ann has paid for seat 1."""
    with Cluster(machines=[Hall]) as made:
        made.client().call("hall.book", "1", "ann")
        lead(made, made.nodes[0])
        deploy(made, made.nodes[2], PaidHall)
        made.client(made.nodes[2]).call("hall.sell", "1", "ann")
        yield made


def payers(cluster):
    return cluster.client(cluster.nodes[2]).call("hall.payers")


@pytest.mark.parametrize("leader", [0, 1, 2], ids=["the caller", "another old node", "a new node"])
def test_an_older_nodes_writes_give_the_result_of_the_newer_class(cluster, leader):
    lead(cluster, cluster.nodes[leader])
    client = cluster.client(cluster.nodes[0])
    commands = ["incr", "n"], ["hall.file", "1"], ["hall.book", "1", "bob"], ["incr", "n"]
    replies = [client.send(*words) for words in commands]
    assert [reply.result() for reply in replies] == [1, None, "PaidHall", 2]
    assert payers(cluster) == ["filed ann"]
    client.call("hall.put", "filed", '{"guest": "cy"}')
    assert payers(cluster) == []


def test_a_timer_on_an_older_leader_does_too_and_no_loss_is_logged(cluster, caplog):
    cluster.client(cluster.nodes[0]).call("hall.file_later", "1")
    cluster.run(0.5)
    assert payers(cluster) == ["1 ann", "filed ann"]
    assert "paid" not in caplog.text


def test_an_older_leader_keeps_a_command_until_it_meets_the_field_and_tries_it_once(cluster):
    client = cluster.client(cluster.nodes[1])
    assert client.call("hall.book", "2", "bob") == "Hall"
    before = next(RUNS)
    assert [client.call("hall.book", "1", "bob") for _ in range(5)] == ["PaidHall"] * 5
    assert next(RUNS) - before - 1 == 6


@pytest.mark.parametrize("leader", [0, 2])
def test_a_call_whose_parameters_have_changed_stays_with_its_own_release(cluster, leader):
    lead(cluster, cluster.nodes[leader])
    cluster.client(cluster.nodes[1]).call("hall.rename", "1", "anne")
    assert payers(cluster) == ["1 anne"]


def test_a_delegated_write_is_about_as_quick_as_a_returned_one(cluster):
    def seconds_through(node):
        client = cluster.client(node)
        return sum(client.send("hall.book", "1", "bob").seconds for _ in range(20))

    assert seconds_through(cluster.nodes[1]) < 1.3 * seconds_through(cluster.nodes[2])


def test_a_newer_node_that_has_died_delays_one_write_and_is_used_again_later(cluster):
    client, newer = cluster.client(cluster.nodes[1]), cluster.nodes[2]
    cluster.kill(newer)
    for seconds_max in (1.2, 0.1):
        reply = client.send("hall.book", "1", "bob")
        assert reply.result() == "Hall" and reply.seconds < seconds_max
    cluster.run(3)
    cluster.wait_ready(cluster.start(newer))
    cluster.run(0.05)
    assert client.call("hall.book", "1", "cy") == "PaidHall"


@pytest.mark.parametrize("leader", [0, 2])
def test_a_release_that_has_removed_a_field_keeps_its_own_writes(leader):
    with Cluster(machines=[PaidHall]) as cluster:
        cluster.client().call("hall.sell", "1", "ann")
        deploy(cluster, cluster.nodes[0], Hall)
        lead(cluster, cluster.nodes[leader])
        assert cluster.client(cluster.nodes[0]).call("hall.book", "1", "bob") == "Hall"
        assert cluster.client(cluster.nodes[1]).call("hall.book", "1", "cy") == "PaidHall"


def test_a_rollback_uses_the_newer_code_while_a_node_has_it(cluster):
    for node in cluster.nodes[:2]:
        deploy(cluster, node, PaidHall)
    cluster.run(2)
    assert not any(
        node.service.replica.agreement.versions.announcer.rollout.others for node in cluster.nodes
    )
    deploy(cluster, cluster.nodes[0], Hall)
    assert cluster.client(cluster.nodes[0]).call("hall.book", "1", "bob") == "PaidHall"


def test_a_damaged_outline_is_logged_and_changes_nothing(cluster, caplog):
    cluster.nodes[2].service.link.send_note("", packb([*NoteKind.OUTLINE, [True, b"damaged"]]))
    cluster.run_until(lambda: "invalid outline" in caplog.text)
    assert cluster.client(cluster.nodes[0]).call("hall.book", "1", "bob") == "PaidHall"
