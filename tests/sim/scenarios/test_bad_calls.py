"""A write or timer that crashes, hangs or is slow costs at most one node, once."""

from dataclasses import dataclass, field
from typing import Annotated

import pytest
from pydantic import AfterValidator

from pyraft_fast import Leases, Machine, Timers, read, write
from pyraft_fast._server.reads.reader import Reader
from pyraft_fast._server.time_limits.leader_watch import BUSY
from pyraft_fast._server.time_limits.suspects import SUSPECT_COMMAND_CALLS
from pyraft_fast._server.time_limits.trials import CHILDREN_MAX
from pyraft_fast._server.time_limits.watches import BUSY_SECONDS, WriteWatch
from pyraft_fast.machines._classes.timer_table import TimerTable
from tests.sim.cluster import Cluster
from tests.sim.loop import running_process
from tests.sim.scenarios.proposals import Intercepted
from tests.support.samples import sample


def process():
    return running_process()


def hang(name: str) -> str:
    return process().machine.fail_in_call("hang") if name == "hang" else name


@dataclass
class Album:
    name: str = field(default_factory=lambda: hang("hang"))


class Photos(Machine):
    done: list[int]
    timers: Timers
    locks: Leases[str, int]

    @write(idle=True)
    def shrink(self, how: str, number: int = 0) -> int:
        if how == "nothing":
            return 0
        if how in ("sluggish", "slow", "brisk"):
            process().take_time({"sluggish": 1, "slow": 0.4, "brisk": 0.05}[how])
        elif how == "killed" and not process().machine.simulation.nemesis.crashed_at:
            process().machine.fail_in_call("crash")
        elif how in ("crash", "hang"):
            process().machine.fail_in_call(how)
        self.done.append(number)
        return len(self.done)

    @write(waits=True)
    def shrink_next(self) -> int:
        process().machine.fail_in_call("crash")

    @write
    def plan(self, how: str, count: int) -> None:
        for number in range(count):
            self.timers.after(0.1).shrink(how, number)

    @write
    def renew(self, is_new: bool) -> bool:
        if is_held := is_new or "lock" in self.locks:
            self.locks["lock"] = 1
            self.locks.expire("lock", 1)
        return is_held

    @write
    def rename(self, name: Annotated[str, AfterValidator(hang)]) -> str:
        return name

    @write
    def file(self, album: Album) -> None: ...

    @read
    def numbers(self) -> list[int]:
        return self.done

    @read
    def measure(self, how: str) -> int:
        if how:
            process().machine.fail_in_call(how)
        return 1

    @read(waits=True)
    def measure_first(self, how: str) -> int:
        if not self.done:
            self.wait(30)
        return self.measure(how)

    @read
    def measure_on(self, fatal_nid: str) -> int:
        return self.measure("crash" if process().machine.nid == fatal_nid else "")

    @read
    def failures(self) -> int:
        return sum(one.failures for one in self.timers.values())


@pytest.fixture
def cluster():
    with Cluster(machines=[Photos]) as made:
        yield made


def limit_writes(cluster, seconds):
    for node in cluster.nodes:
        cluster.client(node).call("config", "set", "raft-write-timeout", seconds)


def lost(cluster):
    return [node for node in cluster.nodes if not node.is_up or node.is_paused]


@pytest.mark.parametrize(("how", "verdict"), [("crash", "crashed"), ("hang", "did not finish")])
def test_a_bad_call_costs_one_node_however_often_it_is_sent(cluster, how, verdict):
    limit_writes(cluster, 3)
    leader, followers = cluster.leader(), cluster.followers()
    for node in followers * 2:
        error = cluster.client(node).send("photos.shrink", how).error
        assert error.startswith(f"ERR photos.shrink {verdict}")
    assert lost(cluster) == [leader]
    assert cluster.client().call("photos.shrink", "fine") == 1
    assert cluster.client().info()["raft_commands_isolated"] == "photos.shrink"
    assert "photos.shrink" in cluster.leader().log


def test_other_writes_go_on_while_a_child_tests_a_call_that_hangs(cluster):
    limit_writes(cluster, 8)
    leader, followers = cluster.leader(), cluster.followers()
    reply = cluster.client(followers[0]).send("photos.shrink", "hang")
    cluster.run(3)
    for count, node in enumerate(followers, 1):
        other = cluster.client(node).send("photos.shrink", "fine")
        assert other.result() == count and other.seconds < 0.1
    assert reply.error.startswith("TRYAGAIN")
    cluster.run(8)
    again = cluster.client(followers[1]).send("photos.shrink", "hang")
    assert "did not finish within 8 s" in again.error and again.seconds < 0.1
    assert lost(cluster) == [leader]


def test_other_timers_go_on_while_a_child_tests_one_that_hangs(cluster):
    limit_writes(cluster, 12)
    leader, client = cluster.leader(), cluster.client(cluster.follower())
    client.call("photos.plan", "hang", 1)
    cluster.run_until(lambda: "isolated call" in cluster.simulation.faults)
    client.call("photos.plan", "fine", 2)
    cluster.run(1)
    assert client.call("photos.numbers") == [0, 1]
    assert client.call("photos.failures") == 0
    cluster.run(12)
    assert client.call("photos.failures") >= 1
    assert lost(cluster) == [leader]


def test_calls_that_hang_with_many_arguments_have_only_a_few_children(cluster):
    followers = cluster.followers()
    client = cluster.client(followers[0])
    replies = [client.send("photos.shrink", "hang", at) for at in range(CHILDREN_MAX + 2)]
    assert all(reply.error.startswith("TRYAGAIN") for reply in replies[:-1])
    trials = [node.service.replica.machines.supervisor.trials for node in followers]
    assert sum(len(each.running) for each in trials) == CHILDREN_MAX
    assert client.call("photos.shrink", "fine") == 1


def test_an_endless_read_costs_one_node_wherever_it_is_sent_again(cluster):
    first, *others = cluster.nodes
    cluster.client(first).send("photos.measure", "hang")
    cluster.run(4)
    for node in others:
        assert cluster.client(node).send("photos.measure", "hang").error.startswith("TRYAGAIN")
        assert cluster.client(node).call("photos.measure", "") == 1
    assert lost(cluster) == [first]
    first.kill()
    cluster.run(2)
    first.start()
    cluster.run(2)
    for node in cluster.nodes * 2:
        assert "did not finish" in cluster.client(node).send("photos.measure", "hang").error
        assert cluster.client(node).call("photos.measure", "") == 1
    assert not lost(cluster)


def test_an_endless_validator_costs_one_node_wherever_its_call_is_sent_again(cluster):
    first = cluster.follower()
    cluster.client(first).send("photos.rename", "hang")
    cluster.run(4)
    for node in {*cluster.nodes} - {first}:
        assert cluster.client(node).send("photos.rename", "hang").error.startswith("TRYAGAIN")
        assert cluster.client(node).call("photos.rename", "fine") == "fine"
    assert lost(cluster) == [first]


def test_a_default_factory_that_hangs_costs_one_node_wherever_its_call_is_sent_again(cluster):
    for node in cluster.nodes:
        cluster.client(node).send("photos.file", "{}")
        cluster.run(4)
    assert lost(cluster) == cluster.nodes[:1]


def test_plain_writes_go_on_through_the_followers_while_a_timer_is_slow(cluster):
    leader, clients = cluster.leader(), [*map(cluster.client, cluster.followers())]
    clients[0].call("photos.plan", "fine", 1)
    cluster.pause(leader, which="serving")
    for client in clients * 12:
        leader.service.replica.link.send_note("", BUSY)  # as its watchdog does
        cluster.run(BUSY_SECONDS)
        began = cluster.now
        assert client.call("set", "key", "1") == "OK"
        assert cluster.now - began < 0.1
    assert leader.role == "leader"
    cluster.resume(leader)
    cluster.run_until(lambda: clients[0].call("photos.numbers") == [0])


def test_a_read_that_crashes_costs_one_node_wherever_it_is_sent_again(cluster):
    first, *others = cluster.nodes
    cluster.client(first).send("photos.measure", "crash")
    cluster.run(3)
    for node in others * 2:
        assert "measure crashed" in cluster.client(node).send("photos.measure", "crash").error
        assert cluster.client(node).call("photos.measure", "") == 1
    assert lost(cluster) == [first]


@pytest.mark.parametrize(("how", "refusal"), [("crash", "crashed"), ("hang", "TRYAGAIN")])
def test_a_read_that_fails_only_once_it_is_woken_costs_one_node(cluster, how, refusal):
    first, second = cluster.followers()
    cluster.client(first).send("photos.measure_first", how)
    cluster.run(0.1)
    cluster.client(second).call("photos.shrink", "fine")
    cluster.run(4)
    assert refusal in cluster.client(second).send("photos.measure_first", how).error
    assert lost(cluster) == [first]


def test_a_read_whose_node_was_only_killed_is_served_elsewhere(cluster):
    first, *others = cluster.nodes
    cluster.client(first).send("photos.measure_on", first.nid)
    cluster.run(3)
    assert [cluster.client(node).call("photos.measure_on", first.nid) for node in others] == [1, 1]
    assert lost(cluster) == [first]


def test_a_call_that_has_only_begun_to_hang_when_leadership_moves_costs_one_node(cluster):
    limit_writes(cluster, 6)
    leader, (second, third) = cluster.leader(), cluster.followers()
    reply = cluster.client(third).send("photos.shrink", "hang")
    cluster.run(0.3)
    cluster.client(second).call("raft", "transfer", second.nid)
    assert "did not finish within 6 s" in reply.error
    assert "did not finish" in cluster.client(third).send("photos.shrink", "hang").error
    assert lost(cluster) == [leader]


def test_a_leader_that_was_replaced_during_a_slow_call_does_not_begin_the_next_one(cluster):
    leader, (second, third) = cluster.leader(), cluster.followers()
    for node, how in (leader, "brisk"), (second, "brisk"), (third, "crash"):
        reply = cluster.client(node).send("photos.shrink", how)
        cluster.run(0.02)  # so the leader is in the second call, with the third in its queue
    cluster.client(second).call("raft", "transfer", second.nid)
    assert "crashed" in reply.error
    assert lost(cluster) == [second]


def test_slow_calls_of_a_write_that_used_to_change_nothing_are_not_all_run_twice(cluster):
    client = cluster.client(cluster.leader())
    for _ in range(200):
        client.call("photos.shrink", "nothing")
    others = [cluster.client(cluster.leader()) for _ in range(8)]
    replies = [other.send("photos.shrink", "slow") for other in others]
    assert sorted(reply.result() for reply in replies) == [*range(1, 9)]
    assert max(reply.seconds for reply in replies) < 10 * 0.4


def test_a_write_that_used_to_change_nothing_hangs_one_node_wherever_it_is_sent_again(cluster):
    clients = [cluster.client(node) for node in (*cluster.followers(), cluster.leader())]
    for client in clients * 100:
        client.call("photos.shrink", "nothing")
    clients[0].send("photos.shrink", "hang")
    cluster.run(1)
    for client in clients[1:]:
        assert client.send("photos.shrink", "hang").error.startswith("TRYAGAIN")
    assert len(lost(cluster)) == 1


def test_a_slow_write_that_a_follower_has_tried_is_not_taken_for_a_stuck_one(cluster):
    client = cluster.client(cluster.follower())
    for _ in range(100):
        client.call("photos.shrink", "nothing")
    assert client.call("photos.shrink", "sluggish") == 1


def test_a_verdict_outlasts_the_restart_of_each_node(cluster):
    assert cluster.client(cluster.follower()).send("photos.shrink", "crash").error
    for node in lost(cluster) + cluster.running():
        cluster.wait_ready(cluster.restart(node))
        cluster.run(1.1)
    assert "crashed" in cluster.client().send("photos.shrink", "crash", 2).error
    assert not lost(cluster)


@pytest.mark.long
def test_a_call_whose_caller_died_with_it_is_still_distrusted_much_later(cluster):
    leader = cluster.leader()
    cluster.client(leader).send("photos.shrink", "crash")
    cluster.run(30)
    client = cluster.client(cluster.leader())
    for count in range(1, SUSPECT_COMMAND_CALLS + 5):
        assert client.call("photos.shrink", "fine") == count
    assert cluster.simulation.faults["isolated call"] == SUSPECT_COMMAND_CALLS
    assert "crashed" in client.send("photos.shrink", "crash").error
    assert lost(cluster) == [leader]


def test_a_rare_command_that_crashes_is_distrusted_with_other_arguments_too(cluster):
    leader = cluster.leader()
    cluster.client(leader).send("photos.shrink", "crash", 1)
    cluster.run(12)
    assert "crashed" in cluster.client().send("photos.shrink", "crash", 2).error
    assert lost(cluster) == [leader]


def test_a_call_that_keeps_the_gil_is_named_although_nobody_repeats_it(cluster, capsys):
    leader, follower = cluster.leader(), cluster.follower()
    leader.is_held = True
    cluster.client(leader).call("config", "set", "raft-write-timeout", 1)
    cluster.client(leader).send("photos.shrink", "hang")
    cluster.run(2.5)
    assert f"photos.shrink has run for 1 s on node {leader.nid}" in follower.log
    assert capsys.readouterr().err.count("is stuck in photos.shrink") == 1


@pytest.mark.from_source
def test_the_wait_for_the_data_lock_does_not_count_against_a_call(cluster, monkeypatch):
    enter_time, call_began, used_seconds = Reader.enter_time, WriteWatch.call_began, []

    def enter_late(reader, now_ms):
        process().take_time(0.2)  # as when a thread of the program holds the lock
        return enter_time(reader, now_ms)

    def note_time(watch, command):
        used_seconds.append(watch.sample(watch._monotonic())[1])
        call_began(watch, command)

    client = cluster.client(cluster.leader())
    monkeypatch.setattr(Reader, "enter_time", enter_late)
    monkeypatch.setattr(WriteWatch, "call_began", note_time)
    assert client.call("photos.shrink", "fine") == 1
    assert max(used_seconds) < 0.1


def test_an_innocent_call_passes_once_and_is_trusted_again(cluster):
    client = cluster.client(cluster.follower())
    replies = [client.send("photos.shrink", how) for how in ("fine", "killed", "fine")]
    assert [one.result() for one in replies] == [1, 2, 3]
    isolated = cluster.simulation.faults["isolated call"]
    assert client.call("photos.shrink", "fine") == 4
    assert cluster.simulation.faults["isolated call"] == isolated == 2


def test_a_write_that_crashes_where_it_is_tried_first_costs_one_node(cluster):
    first, second = cluster.followers()
    cluster.client(first).send("photos.shrink_next")
    cluster.run(0.01)
    assert "crashed" in cluster.client(second).send("photos.shrink_next").error
    assert lost(cluster) == [first]


@pytest.mark.parametrize("size", sample(1, [1, 3]))
def test_a_timer_that_crashes_is_kept_as_failed(size):
    with Cluster(size, machines=[Photos]) as cluster:
        cluster.client().call("photos.plan", "crash", 1)
        (node,) = cluster.run_until(lambda: lost(cluster))
        cluster.wait_ready(cluster.start(node))
        client = cluster.client(node)
        cluster.run_until(lambda: client.call("photos.failures") == 3)
        assert not lost(cluster)
        assert "the timer for photos.shrink crashed" in cluster.leader().log

        for node in cluster.nodes:
            cluster.stop(node)
        cluster.wait_ready(*map(cluster.start, cluster.nodes))
        client = cluster.client()
        cluster.run_until(lambda: client.call("photos.failures") == 4)
        assert not lost(cluster)


@pytest.mark.long
def test_clients_get_their_turn_between_slow_timers_which_keep_their_order(cluster):
    client = cluster.client()
    client.call("photos.plan", "slow", 70)
    cluster.run(1)
    for words in (["ping"], ["photos.renew", 1], ["photos.numbers"]):
        assert client.send(*words).seconds < 1
    cluster.run_until(lambda: len(client.call("photos.numbers")) == 70, seconds=40)
    assert client.call("photos.numbers") == [*range(70)]


def test_a_pipeline_of_slow_calls_times_out_nobody_and_lets_reads_through(cluster):
    client, reader, term = cluster.client(cluster.follower()), cluster.client(), cluster.leader()
    replies = [client.send("photos.shrink", "slow") for _ in range(12)]
    cluster.run(1)
    assert reader.send("get", "key").seconds < 1
    assert [one.result() for one in replies] == [*range(1, 13)]
    assert cluster.leader() is term


def test_a_lease_outlasts_the_slow_writes_that_hold_up_its_renewal(cluster):
    holder, other = cluster.client(cluster.follower()), cluster.client()
    assert holder.call("photos.renew", 1)
    slow = [other.send("photos.shrink", "slow") for _ in range(8)]
    cluster.run(0.6)
    renewal = holder.send("photos.renew", 0)
    assert renewal.result() and renewal.seconds > 1 and slow[-1].result() == 8
    cluster.run(1.1)
    assert not holder.call("photos.renew", 0)


def crash_in_a_timer(cluster):
    """Return the node that it has cost."""
    cluster.client().call("photos.plan", "crash", 1)
    (node,) = cluster.run_until(lambda: lost(cluster))
    return node


def test_a_write_that_has_crashed_in_a_timer_is_distrusted_when_a_client_calls_it(cluster):
    node = crash_in_a_timer(cluster)
    cluster.run(3)
    assert "crashed" in cluster.client().send("photos.shrink", "crash", 2).error
    assert lost(cluster) == [node]


def test_a_write_that_has_crashed_for_a_client_is_distrusted_when_a_timer_calls_it(cluster):
    assert "crashed" in cluster.client(cluster.follower()).send("photos.shrink", "crash").error
    before, client = lost(cluster), cluster.client()
    client.call("photos.plan", "crash", 1)
    cluster.run_until(lambda: lost(cluster) != before or client.call("photos.failures"))
    assert lost(cluster) == before


def test_a_timer_that_was_not_due_in_the_child_has_not_passed(cluster, monkeypatch):
    node = crash_in_a_timer(cluster)
    fire, answers = TimerTable.fire, [False]
    monkeypatch.setattr(
        TimerTable, "fire", lambda *given: answers.pop() if answers else fire(*given)
    )
    cluster.run(2)
    assert lost(cluster) == [node] and not answers


def test_a_node_knows_the_verdicts_as_soon_as_it_has_restarted(cluster):
    node = crash_in_a_timer(cluster)
    cluster.run_until(lambda: "crashed its process" in cluster.leader().log)
    for _ in range(3):  # so that the repetition of each second cannot explain it
        cluster.start(node)
        cluster.run_until(lambda: node.raft is not None and node.raft.leader)
        cluster.run(0.01)
        assert node.service.replica.machines.supervisor.suspects.guilty_commands()
        cluster.kill(node)


def test_writes_go_on_as_soon_as_one_that_has_outlasted_its_caller_ends(cluster):
    late, other = map(cluster.client, cluster.followers())
    leader, held = cluster.leader(), []
    until_ms = late.call("raft.clock") + 200
    # On virtual time, the entry would leave when the write begins.
    Intercepted(leader, lambda payload, send: send() if held else held.append(send))
    dropped = late.send("raft.once", "session", 1, until_ms, "photos.shrink", "slow")
    cluster.run(0.41)
    leader.serving.soon(held[0])
    reply = other.send("photos.shrink", "quick")
    assert reply.result() == 1
    assert reply.seconds < 0.2
    with pytest.raises(Exception, match="too late"):
        dropped.result()
