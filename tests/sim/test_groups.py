"""Slots move between two simulated groups, and the simulation notices a broken move."""

import asyncio
from collections import Counter

import pytest

from pyraft_fast._commands.versions import version
from pyraft_fast._server.clients.features import transactions
from pyraft_fast._server.groups import chunks, edits, links
from pyraft_fast._server.groups.agent import Agent
from pyraft_fast._server.groups.edits import EditRecorder
from pyraft_fast._server.groups.moves import Moves
from pyraft_fast._server.groups.router import DirtyKeys, Router
from pyraft_fast._server.process.service import NodeService
from tests.sim.groups import GroupPair, simulate
from tests.support.samples import IS_LONG, sample
from tests.unit.raft.invariants import Broken

pytestmark = pytest.mark.from_source

SETTLE = Moves.do_settle
RUN_HANDLER = Router.run_handler


def never_writes(self, route, writes, *call):
    return RUN_HANDLER(self, route, False, *call)


def never_taken(self, token: str, number: int, message: str) -> bool:
    SETTLE(self, token, number, message)
    return False


BUGS = {
    "changes are not copied": (DirtyKeys, "touch", lambda *_: None),
    "writes to collections are not repeated": (edits, "effects_of", lambda *_: []),
    "slots are checked only on arrival": (Router, "check", lambda *_: None),
    "EXEC is redirected command by command": (transactions, "REDIRECTIONS", ()),
    "a handler's changes are not copied": (Router, "run_handler", never_writes),
    "sessions stay behind": (chunks, "_put_sessions", lambda *_: None),
    "the source thaws by itself": (Moves, "do_settle", never_taken),
    "a write that cannot be packed fails": (EditRecorder, "record", EditRecorder._add_write),
    "a lone voter gets slots": (Agent, "_check_voters", lambda *_: None),
    "only flags keep machines in group 0": (NodeService, "retire_machines", lambda _: None),
}


@pytest.mark.parametrize("first", sample(1, range(1, 101, 20)))
def test_histories_are_linearizable_while_slots_move(first):
    seeds = range(first, first + (20 if IS_LONG else 1))
    counts = sum(map(simulate, seeds), Counter())
    assert counts["moves: success"] > len(seeds)
    assert counts["redirections"] and counts["repeated writes"] and counts["calls through handlers"]
    assert counts["machine calls redirected without a flag"]
    assert counts["failed handlers"]


@pytest.mark.long
@pytest.mark.parametrize("bug", BUGS)
def test_a_broken_move_is_noticed(bug, monkeypatch):
    """We break the move on purpose. Within 30 seeds, one of the simulator's rules must notice."""
    monkeypatch.setattr(*BUGS[bug])
    rules = r"linearizable|one owner|left behind|every move ends|as a whole|a client may see"
    rules += "|a move raises no alarm|slots wait|only in group 0|no item is lost"
    with pytest.raises(Broken, match=rules):
        for seed in range(30):
            simulate(seed)


def play(monkeypatch, scene):
    """Run a coroutine on two healthy groups. "a" is in group 1, and "b" in group 0."""

    def run(pair):
        for group in pair.groups:
            group.shape.loss = 0.0  # a lost heartbeat could change the leader
            group.shape.nodes = 3  # all at once, which takes less time than `GroupPair.found`
            group.found()
        pair.wait("both groups join", pair.is_at_rest)
        leaders = [group.leader() for group in pair.groups]
        pair.finish("the scene ends", [pair.spawn(scene(pair, *leaders))])
        pair.world.run(pair.world.now + 0.01)  # raises what the scene raised

    monkeypatch.setattr(GroupPair, "play", run)
    simulate(1)


def test_an_element_is_put_back_where_its_slot_is_now(monkeypatch):
    async def scene(pair, first, second):
        first.serving.soon(first.service.waits._put_back, ["lpush", "a", "job"], 0)
        assert await pair.send(second, ["blpop", "a", 2], ["llen", "a"]) == [["a", "job"], 0]

    play(monkeypatch, scene)


def test_disputed_slots_are_reported_once_the_dispute_has_lasted(monkeypatch):
    async def scene(pair, first, second):
        while (first := pair.groups[0].leader()) is None or first.nid != "1":
            await asyncio.sleep(0.1)  # only a leader reports, and group 0 hands over to node 1
        topology = first.service.replica.agreement.dispatch_table.router.topology
        monkeypatch.setattr(type(topology), "disputed", lambda *_: 7)
        for seconds, wanted in (1, ""), (4, "7"):
            await asyncio.sleep(seconds)
            assert first.service.readiness.info()["slots_disputed"] == wanted

    play(monkeypatch, scene)


def test_messages_arrive_once_and_in_order_over_bad_links(monkeypatch):
    async def scene(pair, first, second):
        line, heard = second.simulation.connections.dial(second), []
        line.heard = lambda message: heard.append(int(message[2]))
        await line.send("subscribe", "news")
        pair.is_stormy = True
        for number in range(80):
            await pair.send(first, ["publish", "news", number])
        await asyncio.sleep(3)
        assert heard == list(range(80))

    play(monkeypatch, scene)


def test_frozen_slots_answer_tryagain_until_the_target_is_back(monkeypatch):
    async def scene(pair, first, second):
        target = pair.groups[1]
        node = target.state.directory.groups[1].members[0].id
        move = ["cluster", "migrateslots", "slotsrange", 3300, 3300, "node", node]
        await pair.send(first, ["set", "b", "1"], move)
        while not first.service.replica.agreement.dispatch_table.router.holds_clients:
            await asyncio.sleep(0.0001)
        paused = [process for one in target.members() for process in one.pause("both")]
        began = pair.world.now
        refused, other = await pair.send(first, ["get", "b"], ["get", "c"])
        assert str(refused).startswith("TRYAGAIN") and other is None
        assert pair.world.now - began < 2.5
        for process in paused:
            process.go_on()
        await pair.call(["get", "b"])
        assert pair.history[-1].result == "1"

    play(monkeypatch, scene)


def test_a_hung_leader_of_the_target_costs_one_election(monkeypatch):
    async def scene(pair, first, second):
        node = pair.groups[1].state.directory.groups[1].members[0].id
        move = ["cluster", "migrateslots", "slotsrange", 3300, 3300, "node", node]
        await pair.send(first, ["set", "b", "1"], move)
        while not first.service.replica.agreement.dispatch_table.router.holds_clients:
            await asyncio.sleep(0.0001)
        second.pause("both")
        began = pair.world.now
        while pair.groups[0].state.export and pair.groups[0].state.export.number == number:
            await asyncio.sleep(0.01)
        assert pair.world.now - began < 10

    number = 2  # the first attempt has moved the group's share
    monkeypatch.setitem(links.Links.call.__kwdefaults__, "seconds", 30.0)
    play(monkeypatch, scene)


def sees_all_nodes_up(router):
    reports = router.topology.reports.values()
    return [len(one.members) for one in reports if one.is_serving and not one.down] == [3, 3]


def test_every_node_names_the_new_owner_before_the_source_lets_go(monkeypatch):
    async def scene(pair, first, second):
        node = pair.groups[1].state.directory.groups[1].members[0].id
        routers = [one.service.replica.agreement.dispatch_table.router for one in pair.machines()]
        while not all(map(sees_all_nodes_up, routers)):  # only those that are up are told
            await asyncio.sleep(0.01)
        await pair.send(first, ["cluster", "migrateslots", "slotsrange", 3300, 3300, "node", node])
        while pair.groups[0].state.owned.flags[3300]:
            await asyncio.sleep(0.0001)
        assert [router.topology.owners[3300] for router in routers] == [1] * 6

    play(monkeypatch, scene)


def test_a_node_that_is_cut_off_from_its_group_changes_nothing_in_others(monkeypatch):
    async def scene(pair, first, second):
        group, version = pair.groups[1], pair.groups[0].state.directory.version
        lonely, other = (one for one in group.members() if one is not second)
        for peer in (second, other):
            group.network.cut(peer.host_ip, lonely.host_ip)
        (reply,) = await pair.send(lonely, ["function", "flush"])
        assert str(reply).startswith("CLUSTERDOWN")
        assert pair.groups[0].state.directory.version == version

    play(monkeypatch, scene)


def install(machines, name, docstring, decorate=lambda function: function):
    """Give these nodes a handler whose code is always the same."""

    def put(node, words):
        node.data[words[1]] = words[2]
        return True

    put.__doc__ = docstring
    for one in machines:
        one.host.worker.handler[name] = [decorate(put), "we", 2, 2]


def test_nodes_cannot_differ_by_a_docstring(monkeypatch):
    async def scene(pair, first, second):
        members = pair.groups[0].members()
        one, other = (member for member in members if member is not first)
        install(members, "put", "PUT key value: stores it.")
        await asyncio.sleep(2)
        install([one], "put", "PUT value key: stores it.")
        install([other], "put", None)
        await asyncio.sleep(2)
        for member in members:
            assert await pair.send(member, ["put", "b", "a"]) == ["OK"]
        await asyncio.sleep(1)
        assert [member.host.data.get("b") for member in members] == ["a"] * 3
        install(members, "put", None)
        await asyncio.sleep(2)
        assert "its keys are not known" in str(await pair.send(first, ["put", "b", "c"]))

    play(monkeypatch, scene)


def test_slots_move_only_to_a_group_with_the_same_handlers(monkeypatch):
    async def scene(pair, first, second):
        source, target = pair.groups

        async def move():
            await asyncio.sleep(2)
            node = target.state.directory.groups[1].members[0].id
            words = ["cluster", "migrateslots", "slotsrange", 3300, 3300, "node", node]
            await pair.send(source.leader(), words)
            while source.state.outgoing:
                await asyncio.sleep(0.1)
            return source.state.history[0]

        docstring = "PUT key value: stores it."
        install(source.members(), "put", docstring, version(2))
        assert "group 1 lacks handler 'put'" in (await move()).message
        install(target.members(), "put", docstring)
        install([second], "put", docstring, version(2))  # version 1 stays in force
        assert (await move()).phase == "failed"
        install(target.members(), "put", docstring, version(2))
        assert (await move()).phase == "success"
        assert await pair.send(second, ["put", "b", "1"]) == ["OK"]

    play(monkeypatch, scene)
