"""After an unexpected error a process does nothing more, and no error goes unnoticed."""

import errno
import os

import pytest

from pyraft_fast import Machine, write
from pyraft_fast._commands.acl.user import User
from pyraft_fast._ipc import pipe
from pyraft_fast._server.clients.connections.connection import Connection
from pyraft_fast._server.cluster.clocks import Clocks
from pyraft_fast._server.machine_writes.entry import PendingEntry
from pyraft_fast._server.writes.propose import Proposer
from tests.sim.cluster import Cluster


def fail_once(owner, name, when=lambda: True):
    """Make a method raise an I/O error at its next call for which `when` holds."""
    method = getattr(owner, name)

    def failing(*given):
        if not when():
            return method(*given)
        delattr(owner, name)
        raise OSError(errno.EIO, os.strerror(errno.EIO))

    setattr(owner, name, failing)


def driver_of(node):
    return node.child.main._node._driver


@pytest.mark.from_source
@pytest.mark.parametrize("is_swallowed", [False, True])
def test_an_entry_whose_turn_failed_is_never_acknowledged(is_swallowed):
    with Cluster(heartbeat_ms=10) as cluster:
        leader, (second, third) = cluster.leader(), cluster.followers()
        client, last = cluster.client(leader), leader.raft.log.last
        cluster.kill(third)
        second.may_fail, driver = True, driver_of(second)
        fail_once(driver.publisher, "pump", when=lambda: driver.raft.log.last > last)
        if is_swallowed:  # the check of each acknowledgement is a second line of defence
            fatal = second.child.process.on_error
            second.child.process.on_error = lambda e: isinstance(e, OSError) or fatal(e)
        assert client.send("set", "paid", "1").error.startswith("UNCERTAIN")
        expected = "an acknowledged entry is on disk" if is_swallowed else "Input/output error"
        assert expected in second.fatal


def test_an_error_while_a_waiter_is_answered_reaches_the_loop():
    with Cluster() as cluster:
        node = cluster.follower()
        reply = cluster.client(node).block("blpop", "queue", 0)
        fail_once(node.service.waits, "_tried")
        cluster.client(cluster.leader()).send("rpush", "queue", "job")
        with pytest.raises(OSError, match="Input/output error"):
            reply.result()


@pytest.mark.from_source
def test_a_snapshot_is_sent_although_its_size_could_not_be_read_once():
    with Cluster(tail_entries=0) as cluster:
        leader, laggard = cluster.leader(), cluster.follower()
        cluster.stop(laggard)
        client = cluster.client(leader)
        for _ in range(5):
            client.call("incr", "count")
        client.call("save")
        cluster.run_until(lambda: leader.raft.log.first > 5)
        fail_once(leader.disk, "size")
        cluster.wait_ready(cluster.start(laggard))
        assert cluster.client(laggard).call("get", "count") == "5"
        assert "Input/output error" in leader.log


def test_the_death_of_consensus_is_noticed_behind_an_unread_message(cluster):
    leader = cluster.leader()
    leader.child.pipe.arrived.append(pipe.encode(pipe.Resend()))
    leader.kill_child()  # the reader is called once, as by uvloop after a reset
    cluster.run_until(lambda: "starting it again" in leader.log)
    cluster.wait_ready()


@pytest.mark.from_source
def test_consensus_is_not_restarted_after_a_fatal_error_whose_message_was_lost(cluster):
    node = cluster.follower()
    node.may_fail, node.child.transport.write = True, lambda data: None
    fail_once(driver_of(node).publisher, "pump")
    assert "the consensus process has failed" in cluster.run_until(lambda: node.fatal)


@pytest.mark.from_source
def test_an_entry_that_fails_during_a_shutdown_is_the_last_one_applied(cluster):
    node, client = cluster.follower(), cluster.client()
    node.service.stop_with_all()  # it goes on applying while the others write
    applier = node.service.replica.log.applier
    node.shut_down()
    cluster.run_until(lambda: node.service.state.is_stopping)
    fail_once(applier, "_execute")
    for key in "ab":
        client.call("set", key, "1")
    cluster.run_until(lambda: not node.is_up)
    assert "applying the log failed" in node.log and "b" not in node.host.data


@pytest.mark.from_source
def test_a_client_is_disconnected_if_its_command_fails_after_blocking_it(cluster, monkeypatch):
    def fail(connection):
        monkeypatch.undo()
        connection.block()
        raise MemoryError

    client = cluster.client()
    monkeypatch.setattr(Connection, "block", fail)
    client.send("acl", "setuser", "clerk", "on")
    cluster.run_until(lambda: client.is_closed)


@pytest.mark.from_source
def test_a_node_stops_at_once_if_a_command_is_left_half_queued(cluster, monkeypatch):
    def fail(proposer, batch):
        monkeypatch.undo()
        raise MemoryError

    node = cluster.leader()
    client, node.was_surprised = cluster.client(node), True
    monkeypatch.setattr(Proposer, "_first", fail)
    client.send("watch", "key")
    cluster.run_until(lambda: not node.is_up)
    assert "the serving thread has failed: MemoryError" in node.fatal


def test_an_error_in_the_callback_of_a_request_stops_the_node(cluster, monkeypatch):
    def fail(clocks, status, is_replaying):
        monkeypatch.undo()
        raise MemoryError

    for node in cluster.nodes:
        node.was_surprised = True
    monkeypatch.setattr(Clocks, "update_status", fail)
    cluster.run_until(lambda: len(cluster.running()) < len(cluster.nodes))
    assert any("the serving thread has failed: MemoryError" in one.fatal for one in cluster.nodes)


def test_an_error_in_a_command_that_has_waited_leaves_no_client_waiting(cluster, monkeypatch):
    def fail(user, rule, knows):
        monkeypatch.undo()
        raise MemoryError

    node = cluster.follower()
    node.was_surprised = True
    monkeypatch.setattr(User, "change", fail)
    client = cluster.client(node)
    client.send("acl", "setuser", "clerk", "on")
    cluster.run_until(lambda: client.is_closed)
    assert "the serving thread has failed: MemoryError" in node.fatal


def stop_slowly(node):
    """Let a node shut down after an error, as real ones do. Returns the list of its errors."""
    errors = []

    def fail(text, status):
        errors.append(text)
        node.shut_down()

    node.host.fail = fail
    return errors


class Tickets(Machine):
    last: int = 0

    @write
    def take(self) -> int:
        self.last += 1
        return self.last


@pytest.mark.from_source
def test_a_leader_proposes_nothing_after_its_pipeline_has_failed(monkeypatch):
    def fail(entry):
        monkeypatch.undo()
        driver.run_soon()  # as when another batch arrives before the node has stopped
        raise MemoryError

    with Cluster(machines=[Tickets]) as cluster:
        leader, followers = cluster.leader(), cluster.followers()
        client, driver = cluster.client(followers[0]), leader.service.replica.machines.driver
        assert client.call("tickets.take") == 1
        errors = stop_slowly(leader)
        monkeypatch.setattr(PendingEntry, "_encode_results", fail)
        assert client.call("tickets.take") == 2
        assert errors == ["computing a batch failed: MemoryError()"]
        assert not any(follower.fatal for follower in followers)


@pytest.mark.from_source
def test_a_node_does_not_skip_a_wrapped_write_that_it_cannot_run(cluster, monkeypatch):
    def find_logged(target, name):
        return None if name.lower() == "incr" else find(target, name)

    node, client = cluster.follower(), cluster.client(cluster.leader())
    errors, table = stop_slowly(node), node.service.replica.agreement.dispatch_table
    find, data = table.find_logged, node.host.data
    monkeypatch.setattr(table, "find_logged", find_logged)
    for command in "watch a", "multi", "incr a", "set b 1", "exec":
        client.call(*command.split())
    cluster.run_until(lambda: not node.is_up)
    assert "incr" in errors[0] and "b" not in data
