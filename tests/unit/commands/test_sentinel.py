"""SENTINEL as its clients see it: the leader, the other nodes, and refused commands."""

from typing import Any

import pytest

from pyraft_fast._base.cluster_ids import node_id
from pyraft_fast.future import Future
from pyraft_fast.protocol.replies import NIL_ARRAY, Map
from tests.unit.commands.fake_node import FakeNode, shown


class Member(FakeNode):
    """Its consensus answers at once with the same leader, whose link is down if `is_cut`."""

    is_cut = False

    def __init__(self) -> None:
        super().__init__()
        self.engine.requests.status = self._status

    def _status(self) -> Future:
        leader = {"nid": self.info["leader_nid"], "up": not self.is_cut}
        status = {"leader": leader["nid"], "leader_addr": self.info["leader_addr"]}
        asked = Future(("status",))
        asked.set({**status, "peers": [leader]})
        return asked

    def run(self, *words: Any) -> Any:
        answer = super().run(*words)
        return answer.get(0) if isinstance(answer, Future) else answer


def ask(node: FakeNode, line: str) -> Any:
    return shown(node.ask(*line.split()))


@pytest.fixture
def member() -> Member:
    """Node 1 follows node 2; node 3 is silent."""
    node = Member()
    node.info.update(role="follower", leader_nid="2", leader_addr="127.0.0.1:5020")
    node.info["voters"] = ["1", "2", "3"]
    for nid, contact_ms in (("2", 12), ("3", 90_000)):
        node.info["members"][int(nid) - 1]["contact_ms"] = contact_ms
    return node


def test_the_leader_has_an_address_under_its_name_alone(member: Member) -> None:
    assert ask(member, "sentinel get-master-addr-by-name mymaster") == ["127.0.0.1", "5020"]
    assert member.run("sentinel", "get-master-addr-by-name", "other") is NIL_ARRAY
    member.settings.sentinel_name = "other"
    assert ask(member, "sentinel get-master-addr-by-name other") == ["127.0.0.1", "5020"]
    assert member.run("sentinel", "get-master-addr-by-name", "mymaster") is NIL_ARRAY


def test_masters_shows_the_leader_as_clients_judge_it(member: Member) -> None:
    (master,) = member.run("sentinel", "masters")
    assert type(master) is Map
    assert master == member.run("sentinel", "master", "mymaster")
    wanted = {"name": "mymaster", "ip": "127.0.0.1", "port": "5020", "flags": "master"}
    wanted |= {"num-slaves": "2", "num-other-sentinels": "2", "quorum": "2", "runid": node_id("2")}
    assert wanted.items() <= master.items()


def test_without_a_leader_clients_are_sent_elsewhere(member: Member) -> None:
    member.info.update(role="candidate", leader_nid="", leader_addr="")
    assert member.run("sentinel", "get-master-addr-by-name", "mymaster") is NIL_ARRAY
    (master,) = member.run("sentinel", "masters")
    assert {"s_down", "o_down"} <= set(master["flags"].split(","))


def test_a_dead_leader_is_not_named_until_there_is_another(member: Member) -> None:
    """Consensus needs an election to replace the leader, but clients ask at once."""
    member.is_cut = True
    assert member.run("sentinel", "get-master-addr-by-name", "mymaster") is NIL_ARRAY
    assert "s_down" in member.run("sentinel", "master", "mymaster")["flags"]


def test_silent_members_are_shown_as_down(member: Member) -> None:
    for name in ("replicas", "slaves"):
        flags = {r["port"]: r["flags"] for r in member.run("sentinel", name, "mymaster")}
        assert flags == {"5010": "slave", "5030": "s_down,slave,disconnected"}
    ports = [one["port"] for one in member.run("sentinel", "sentinels", "mymaster")]
    assert ports == ["5020", "5030"]
    assert ask(member, "sentinel ckquorum mymaster").startswith("OK 2 usable Sentinels.")
    member.info["members"][1]["contact_ms"] = 90_000
    assert ask(member, "sentinel ckquorum mymaster").startswith("-NOQUORUM 1 usable Sentinels.")
    down = "sentinel is-master-down-by-addr 127.0.0.1"
    assert ask(member, f"{down} 5020 1 *") == [1, "*", 0]
    assert ask(member, f"{down} 5030 1 *") == [0, "*", 0]  # not the leader


def test_the_rest_answers_as_a_sentinel_does(member: Member) -> None:
    assert ask(member, "sentinel myid") == node_id("1")
    assert ask(member, "sentinel pending-scripts") == []
    assert ask(member, "sentinel failover mymaster") == ["request_transfer", ""]
    for name in ("master", "replicas", "slaves", "sentinels", "ckquorum", "failover"):
        assert ask(member, f"sentinel {name} other") == "-ERR No such master with that name"
        wrong = f"-ERR wrong number of arguments for 'sentinel|{name}' command"
        assert ask(member, f"sentinel {name}") == wrong
    unknown = "-ERR unknown subcommand 'nope'. Try SENTINEL HELP."
    assert ask(member, "sentinel nope") == unknown
    assert ask(member, "sentinel monitor m 127.0.0.1 1 1").startswith("-ERR SENTINEL MONITOR does")
