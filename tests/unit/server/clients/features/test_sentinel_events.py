"""What a node publishes on Sentinel's channels."""

from pyraft_fast._ipc.pipe import RoleStatus
from pyraft_fast._server.clients.features.sentinel_events import SentinelEvents
from pyraft_fast._server.link.members import MemberInfo
from pyraft_fast._store.channels import PATTERN, Channels, PubSubMessage

ONE, TWO, THREE = (MemberInfo(str(n), f"127.0.0.1:50{n}0", n, "voter") for n in (1, 2, 3))


class EventSubscriber:
    def __init__(self) -> None:
        self.heard: list[tuple[str, str]] = []

    def receive(self, message: PubSubMessage) -> None:
        words = message.encode(2).decode().split("\r\n")
        self.heard.append((words[6], words[8]))

    def take(self) -> list[tuple[str, str]]:
        heard, self.heard = self.heard, []
        return heard


def follows(member: MemberInfo, term: int) -> RoleStatus:
    return RoleStatus("follower", term, member.nid, member.addr, True)


def seconds(node: SentinelEvents, count: int) -> None:
    for _ in range(count):
        node.update_status([{"nid": "2", "contact_ms": 9}])


def test_a_node_publishes_the_events_that_sentinel_clients_wait_for() -> None:
    channels, ear = Channels(), EventSubscriber()
    channels.join(ear, PATTERN, "*")
    node = SentinelEvents(channels, "1", "mymaster", has_clients=lambda: True)
    node.update_members([ONE, TWO])
    node.role_changed(follows(TWO, 1))
    seconds(node, 2)
    assert ear.take() == []  # nothing has changed since clients could ask

    node.role_changed(RoleStatus("candidate", 2, "", "", False))
    node.role_changed(follows(TWO, 3))
    seconds(node, 2)
    assert ear.take() == []  # the same leader again

    node.role_changed(RoleStatus("candidate", 4, "1", ONE.addr, False))
    seconds(node, 2)
    assert ear.take() == []  # it does not have all data yet
    node.role_changed(RoleStatus("leader", 4, "1", ONE.addr, True))
    seconds(node, 1)
    assert ear.take() == []  # clients are still connecting to it
    seconds(node, 1)
    assert ear.take() == [("+switch-master", "mymaster 127.0.0.1 5020 127.0.0.1 5010")]

    node.update_members([ONE, TWO, THREE])
    place = "slave 127.0.0.1:5030 127.0.0.1 5030 @ mymaster 127.0.0.1 5010"
    new, sentinel = ear.take()
    assert new == ("+slave", place)
    assert sentinel[0] == "+sentinel"

    node.update_status([{"nid": "2", "contact_ms": 9}, {"nid": "3", "contact_ms": 60_000}])
    assert ear.take() == [("+sdown", place)]
    node.update_status([{"nid": "2", "contact_ms": 9}, {"nid": "3", "contact_ms": 10}])
    assert ear.take() == [("-sdown", place)]
