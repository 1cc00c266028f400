"""A client stays with its cluster, and follows a restore. Each fake node has its own data."""

import socket
import threading
from collections.abc import Iterator
from contextlib import ExitStack
from pathlib import Path
from random import Random
from typing import Any

import pytest

from pyraft_fast._base.cluster_ids import new_cluster_id, recovered_cluster_id
from pyraft_fast._calling import operation
from pyraft_fast._config.address import Address
from pyraft_fast._server.process import protected_mode
from pyraft_fast._tools.data.query import in_one_cluster
from pyraft_fast.client import Client, _census
from pyraft_fast.client._addresses import read_members
from pyraft_fast.client._base import OneCluster
from pyraft_fast.client._binding import ClusterBinding, NodeIdentity, Sighting, favourite
from pyraft_fast.client._rules import REFRESH_SECONDS, ClusterState
from pyraft_fast.errors import ClusterDown, TryAgain, Uncertain
from tests.unit.client.proxy import Proxy
from tests.unit.client.ways import WAYS
from tests.unit.server.fake import FakeNode, running, service

OURS, OTHER = 0xA, 0xB
ADDRESSES = [Address("127.0.0.1", port) for port in (5010, 5020, 5030)]
both_clients = pytest.mark.parametrize("way", WAYS.values(), ids=WAYS)


class Member:
    """A fake node behind a proxy, which can be made a member of any cluster."""

    def __init__(self, nid: str, node: FakeNode, proxy: Proxy) -> None:
        self.node, self.proxy = node, proxy
        node.nid = nid
        members = [{"nid": nid, "addr": proxy.addr}]
        node.engine.status.fetch_info = lambda: {**node.engine.status.info(), "members": members}
        self.belong_to(OURS)

    def belong_to(self, cluster: int) -> None:
        service(self.node).link.cluster = cluster
        self.proxy.disconnect()


@pytest.fixture
def members(tmp_path: Path) -> Iterator[list[Member]]:
    with ExitStack() as stack:
        nodes = {nid: stack.enter_context(running(tmp_path / nid)) for nid in "123"}
        yield [
            Member(nid, node, stack.enter_context(Proxy(node.engine.where.port)))
            for nid, node in nodes.items()
        ]


def listed(members: list[Member]) -> list[str]:
    return [member.proxy.addr for member in members]


@both_clients
def test_old_and_new_clients_skip_a_node_of_another_cluster(
    way: Any, members: list[Member], caplog: pytest.LogCaptureFixture
) -> None:
    with way(listed(members)) as old, way(listed(members)) as new:
        old.command("SET", "before", 1)
        members[0].belong_to(OTHER)
        assert [client.command("INCR", "after") for client in (old, new)] == [1, 2]
    assert [*members[0].node.data] == ["before"]
    assert f"skips {members[0].proxy.addr}" in caplog.text


@both_clients
def test_a_client_follows_a_restore_and_its_open_write_is_uncertain(
    way: Any, members: list[Member], caplog: pytest.LogCaptureFixture
) -> None:
    def restore(answer: bytes) -> bool:
        members[0].proxy.loses = lambda answer: False
        for member in reversed(members):
            member.belong_to(OTHER)
        return True

    with way(listed(members)) as client:
        client.command("INCR", "before")
        members[0].proxy.loses = restore
        with pytest.raises(Uncertain, match="changed to another cluster"):
            client.command("INCR", "open")
        assert client.command("INCR", "after") == 1
    assert [*members[1].node.data] == ["after"]
    assert caplog.text.count("changes from cluster") == 1


def test_a_user_with_few_permissions_skips_a_node_that_has_lost_the_users(
    members: list[Member],
) -> None:
    for member in members:
        rules = "shop on >word ~* +@connection +incr"
        member.node.engine.calls.submit(["acl", "setuser", *rules.split()]).get()
    with Client(listed(members), user="shop", password="word") as client:
        client.command("INCR", "before")
        members[0].node.engine.calls.submit(["acl", "deluser", "shop"]).get()
        members[0].belong_to(OTHER)
        assert client.command("INCR", "after") == 1


def test_a_client_skips_a_node_that_was_restarted_without_its_password(
    members: list[Member], monkeypatch: pytest.MonkeyPatch
) -> None:
    closed = f":{members[0].node.engine.where.port}"
    with Client(listed(members)) as client:
        client.command("INCR", "before")
        monkeypatch.setattr(
            protected_mode, "is_same_host", lambda peer, local: not local.endswith(closed)
        )
        members[0].proxy.disconnect()
        assert client.command("INCR", "after") == 1
    assert [*members[0].node.data] == ["before"]


@both_clients
def test_a_start_does_not_wait_for_a_silent_address(
    way: Any, members: list[Member], monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(_census, "START_SECONDS", 1000)
    monkeypatch.setattr(_census, "ANSWER_SECONDS", 1000)
    with socket.create_server(("127.0.0.1", 0)) as silent:
        first, second, _ = listed(members)
        with way([first, f"127.0.0.1:{silent.getsockname()[1]}", second]) as client:
            assert client.command("INCR", "n") == 1


def test_a_tool_takes_the_majority_and_then_follows_no_restore(members: list[Member]) -> None:
    members[0].belong_to(OTHER)
    named = in_one_cluster(read_members(listed(members), None))
    assert [*map(str, named.members)] == listed(members[1:])
    cluster = OneCluster()
    with cluster.bind(Client(listed(members))) as first:
        first.command("GET", "key")
    for member in members:
        member.belong_to(OTHER)
    with cluster.bind(Client(listed(members))) as second, pytest.raises((TryAgain, ClusterDown)):
        second.command("SET", "key", "value", timeout=0.2)


@pytest.mark.parametrize(
    "answers, given_count, cluster",
    [
        ("n1 o2 o3", 3, "o"),
        ("n1 o2 o3", 1, "o"),
        ("n1 o2 --", 1, "o"),
        ("n1 -- --", 3, "o"),  # the others may only be cut off
        ("n1 n1 o2", 2, "o"),  # one node has two addresses
        ("n1 n2 o3", 3, "n"),
        ("n1 -- n3", 2, "n"),
        ("n1 -- --", 1, "n"),  # restored behind one name, on other hosts
    ],
)
def test_a_change_needs_most_addresses(answers: str, given_count: int, cluster: str) -> None:
    """Each answer is the old or the new cluster, and a node's id."""
    census = {
        address: NodeIdentity(name, name, nid, 3)
        for address, (name, nid) in zip(ADDRESSES, answers.split(), strict=True)
        if name != "-"
    }
    binding = ClusterBinding("o")
    binding.reconsider(census[ADDRESSES[0]], census, ADDRESSES[:given_count], ADDRESSES)
    assert binding.cluster.ids == {cluster}


# The client's own cluster, its parent, child, grandchild and sibling, and an unrelated one.
# The child "r" was made by `recover`.
ANCESTORS = {"o": "p", "r": "po", "p": "", "c": "po", "g": "poc", "s": "p", "u": ""}


def relative(letter: str, nid: str, member_count: int = 3) -> NodeIdentity:
    """A node of one of those clusters. It serves if the letter is a capital."""
    name = letter.lower()
    ancestors, replaced = tuple(ANCESTORS[name]), ("o",) if name == "r" else ()
    return NodeIdentity(name, name, nid, member_count, letter.isupper(), ancestors, replaced)


@pytest.mark.parametrize(
    "given, learned, cluster",
    [
        ("C", "OO", "c"),  # a name was pointed at the restored cluster
        ("G", "OO", "g"),
        ("R--", "", "r"),  # a survivor was recovered
        ("Ro-", "", "o"),
        ("C--", "", "o"),  # only a staging copy answers during an outage
        ("CC-", "", "c"),
        ("Co-", "", "o"),  # a staging copy has a member's address
        ("CCO", "", "o"),
        ("CU-", "", "o"),
        ("-", "C-", "o"),
        ("o", "CC", "o"),
        ("U", "OO", "o"),
        ("P", "OO", "p"),  # the name was pointed back
        ("p", "OO", "o"),  # an old host has returned
        ("P--", "", "o"),
        ("PPo", "", "o"),
        ("S", "OO", "s"),  # the same backup was restored again
    ],
)
def test_given_addresses_decide_between_relatives(given: str, learned: str, cluster: str) -> None:
    answers = zip(ADDRESSES, given + learned, strict=True)
    census = {at: relative(letter, str(at)) for at, letter in answers if letter != "-"}
    binding = ClusterBinding("o")
    assert binding.cluster.recognizes(relative("O", "1"))
    binding.cluster.sightings[ADDRESSES[0]] = Sighting(relative("O", str(ADDRESSES[1])), ADDRESSES)
    other = next(node for node in census.values() if node.cluster != "o")
    binding.reconsider(other, census, ADDRESSES[: len(given)], ADDRESSES)
    assert binding.cluster.ids == {cluster}


@pytest.mark.parametrize(
    "port, copy_size, cluster",
    [
        (5020, 3, "03"),  # the node is where it was, so the name was pointed at the copy
        (5020, 1, "01"),  # a drill has got behind the name
        (5040, 3, "01"),  # the node has moved, and the copy has got its host
        (None, 3, "01"),  # the node was removed
    ],
)
def test_a_client_leaves_a_running_cluster_only_if_its_address_was_repointed(
    port: int | None, copy_size: int, cluster: str
) -> None:
    name, _, other = ADDRESSES
    state = ClusterState(str(name))
    slots = [[0, 16383, ["127.0.0.1", 5020, "a"], ["127.0.0.1", other.port, "b"]]]
    hello = {"cluster": "01", "group": "01", "node": "2", "members": 2, "serving": 1}
    replies = [{}, "OK", 1000, "OK", slots, "OK", "OK", "lease", hello]
    assert state.recognize(name, replies)
    state.finish_handshake(name, replies, 0, 0)

    seen = NodeIdentity.from_hello(hello)
    copy = NodeIdentity("03", "03", "2", copy_size, is_serving=True, ancestors=("01",))
    census = {name: copy, other: seen._replace(nid="3")}
    if port is not None:
        census[Address("127.0.0.1", port)] = seen
    state.binding.reconsider(copy, census, state.given, list(census))
    assert state.binding.cluster.ids == {cluster}


def test_a_client_that_keeps_opening_connections_still_checks_its_given_address() -> None:
    name, learned, _ = ADDRESSES
    state = ClusterState(str(name))
    slots = [[0, 16383, ["127.0.0.1", learned.port, "id"]]]
    hello = {"cluster": "01", "group": "01", "node": "2", "members": 2, "serving": 1}
    checked = set()
    for now in range(120):
        state.finish_handshake(
            learned, [{}, "OK", 1000, "OK", slots, "OK", "OK", "lease", hello], now, now
        )
        checked.update(state.claim_refresh(learned, now))
    assert name in checked


def test_a_client_skips_a_node_that_has_loaded_the_old_backup_again() -> None:
    nodes = relative("S", "1", member_count=1), relative("O", "2"), relative("O", "3")
    binding = ClusterBinding("o")
    assert binding.cluster.recognizes(nodes[1])
    binding.cluster.sightings[ADDRESSES[0]] = Sighting(nodes[1], ADDRESSES)
    binding.reconsider(nodes[0], dict(zip(ADDRESSES, nodes, strict=True)), ADDRESSES[:1], ADDRESSES)
    assert binding.cluster.ids == {"o"}


@pytest.mark.parametrize(("learned", "cluster"), [("O", "o"), ("o", "r")])
def test_a_recovered_node_takes_no_client_from_a_cluster_that_works(learned, cluster) -> None:
    nodes = relative("R", "1", member_count=1), relative(learned, "2"), relative(learned, "3")
    binding = ClusterBinding("o")
    binding.reconsider(nodes[0], dict(zip(ADDRESSES, nodes, strict=True)), ADDRESSES[:1], ADDRESSES)
    assert binding.cluster.ids == {cluster}


def test_a_descendant_names_a_cluster_with_groups_by_its_first_group() -> None:
    binding, node = ClusterBinding("all"), relative("R", "1")
    assert binding.cluster.recognizes(NodeIdentity("all", "o", "1", 3))
    binding.reconsider(node, {ADDRESSES[0]: node}, ADDRESSES, ADDRESSES)
    assert binding.cluster.ids == {"r"}


@pytest.mark.parametrize("has_groups", [False, True])
@pytest.mark.parametrize(
    "given, learned, goes_back",
    [("OO-", "", False), ("OOR", "", False), ("OO", "R", False), ("OOO", "", True)],
)
def test_lost_hosts_that_return_get_no_client_back_unless_the_recovery_is_undone(
    given: str, learned: str, goes_back: bool, has_groups: bool
) -> None:
    def node(letter: str, nid: str) -> NodeIdentity:
        plain = relative(letter, nid)
        return plain._replace(cluster="all") if has_groups else plain

    answers = zip(ADDRESSES, given + learned, strict=True)
    census = {at: node(letter, str(at)) for at, letter in answers if letter != "-"}
    survivor, returned = node("R", "3"), census[ADDRESSES[0]]
    binding = ClusterBinding(survivor.cluster)
    assert binding.cluster.recognizes(survivor)
    binding.reconsider(returned, census, ADDRESSES[: len(given)], ADDRESSES)
    assert binding.cluster.recognizes(returned) == goes_back


def test_only_the_parent_of_a_recovered_cluster_counts_as_replaced() -> None:
    draws = new_cluster_id, new_cluster_id, recovered_cluster_id, new_cluster_id
    *ancestors, own = (f"{draw(Random(seed)):016x}" for seed, draw in enumerate(draws))
    reply = {"cluster": own, "group": own, "node": "1", "members": 1, "serving": 1}
    assert NodeIdentity.from_hello({**reply, "ancestors": ancestors}).replaced == (ancestors[1],)


def test_a_census_waits_for_the_given_address_that_would_keep_the_client(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    staging, slow, *learned = (Address("127.0.0.1", port) for port in range(5010, 5060, 10))
    state = ClusterState([str(staging), str(slow)])
    state.binding = ClusterBinding("o")
    monkeypatch.setattr(_census, "identify", lambda _, address: relative("O", str(address)))
    monkeypatch.setattr(threading.Thread, "start", threading.Thread.run)  # answers come in order
    assert slow in _census.take_census(
        state, [staging, *learned, slow], {staging: relative("C", "1")}, 1
    )


def test_a_client_at_a_learned_address_keeps_checking_the_given_one() -> None:
    given, learned, _ = ADDRESSES
    state = ClusterState(str(given))
    state.members = ADDRESSES
    state.leave(given)
    assert given in state.claim_refresh(learned, 0)
    assert not state.claim_refresh(learned, 1)
    assert given in state.claim_refresh(learned, REFRESH_SECONDS)


@pytest.mark.parametrize("member_count, cluster", [(3, "o"), (1, "n")])
def test_a_client_stays_with_a_cluster_that_still_serves(member_count: int, cluster: str) -> None:
    nodes = [NodeIdentity("n", "n", nid, 2, is_serving=True) for nid in "12"]
    nodes.append(NodeIdentity("o", "o", "3", member_count, is_serving=True))
    binding = ClusterBinding("o")
    binding.reconsider(nodes[0], dict(zip(ADDRESSES, nodes, strict=True)), ADDRESSES, ADDRESSES)
    assert binding.cluster.ids == {cluster}


@both_clients
def test_a_new_client_does_not_guess_between_two_clusters(
    way: Any, members: list[Member], monkeypatch: pytest.MonkeyPatch
) -> None:
    # With pauses longer than its timeout, the client gives up once it has tried each member. A
    # short timeout could end during an attempt, and the error would then name only that.
    monkeypatch.setattr(operation, "PAUSE_SECONDS", 3600)
    monkeypatch.setattr(operation, "PAUSE_SECONDS_MAX", 3600)
    members[0].belong_to(OTHER)
    with way(listed(members[:2])) as client, pytest.raises(TryAgain, match="of one cluster"):
        client.command("INCR", "n")
    assert not any(member.node.data for member in members)


def test_a_tie_goes_to_the_larger_cluster() -> None:
    nodes = NodeIdentity("new", "new", "1", 1), NodeIdentity("old", "old", "2", 3)
    assert favourite(dict(zip(ADDRESSES, nodes, strict=False))) == "old"


@pytest.mark.parametrize("order", ["aabb", "abab", "abba"])
def test_a_tie_is_noticed_in_any_order_of_the_answers(order: str) -> None:
    census = {
        Address("127.0.0.1", 5000 + at): NodeIdentity(cluster, cluster, str(at), 3)
        for at, cluster in enumerate(order)
    }
    with pytest.raises(TryAgain, match="cluster a as to b"):
        ClusterBinding().begin(census)


def test_a_cluster_that_gets_groups_is_still_the_same() -> None:
    cluster = ClusterBinding("first").cluster
    assert cluster.recognizes(NodeIdentity("all", "first", "1", 3))
    assert cluster.recognizes(NodeIdentity("all", "second", "1", 3))
    assert not cluster.recognizes(NodeIdentity("other", "third", "1", 3))


@pytest.mark.parametrize("group", ["first", "second"])
def test_a_cluster_that_gives_up_its_groups_is_still_the_same(group: str) -> None:
    cluster = ClusterBinding("all").cluster
    first_group = "first" if group == "second" else ""
    assert cluster.recognizes(NodeIdentity("all", group, "1", 3, first_group=first_group))
    assert cluster.recognizes(NodeIdentity("first", "first", "1", 3))
    assert cluster.recognizes(NodeIdentity("regrouped", "first", "1", 3))
    assert not cluster.recognizes(NodeIdentity("other", "other", "1", 3))
