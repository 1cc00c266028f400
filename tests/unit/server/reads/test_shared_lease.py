"""When the lease in shared memory is enough to serve a read without asking consensus."""

from pathlib import Path

import pytest

from pyraft_fast._ipc.ring import SOLE_VOTER
from tests.unit.server.fake import FakeLog, eventually, running, service
from tests.unit.server.reads.leases import LEADER, NO_LEADER, Clock, gate, info, show_lease


def test_a_read_by_the_lease_that_shows_asks_nobody(tmp_path: Path) -> None:
    log = FakeLog()
    with running(tmp_path, log, reads="lease") as node, node.client() as client:
        client.ask("SET k 1")
        clock = Clock(node)
        show_lease(node, clock, len(log.records), 100)
        assert client.ask("GET k", "GET k") == ["1", "1"]
        assert log.by_lease == []
        assert info(node)["reads_lease"] == 2
        clock.pass_ms(99)
        assert client.ask("GET k") == "1"
        assert log.by_lease == []
        clock.pass_ms(1)
        assert client.ask("GET k") == "1"
        assert log.by_lease == [True]  # the lease has expired


@pytest.mark.parametrize("missing", [1, -1])
def test_a_lease_covers_what_is_applied_and_no_more(tmp_path: Path, missing: int) -> None:
    """With a higher lease index, entries are unapplied. With a lower one, more may be committed."""
    log = FakeLog()
    with running(tmp_path, log, reads="lease") as node, node.client() as client:
        client.ask("SET k 1")
        show_lease(node, Clock(node), len(log.records) + missing, 100)
        assert client.ask("GET k") == "1"
        assert log.by_lease == [True]


def test_no_lease_shows_without_a_leader_or_while_it_changes(tmp_path: Path) -> None:
    log = FakeLog()
    with running(tmp_path, log, reads="lease") as node, node.client() as client:
        client.ask("SET k 1")
        clock = Clock(node)
        show_lease(node, clock, len(log.records), 100)
        node.in_loop(lambda: node.consensus().events.role(NO_LEADER))
        client.send("GET k")
        eventually(lambda: not gate(node).idle)
        node.in_loop(lambda: setattr(log, "lease", None))
        node.in_loop(lambda: node.consensus().events.role(LEADER))
        assert client.reply() == "1"
        assert log.by_lease == [True]
        assert client.ask("GET k") == "1"
        assert log.by_lease == [True, True]


def test_the_lease_that_shows_ends_with_the_consensus_process(tmp_path: Path) -> None:
    log = FakeLog()
    with running(tmp_path, log, reads="lease") as node:
        show_lease(node, Clock(node), 0, 100)
        assert node.in_loop(gate(node).is_leased)

        def die() -> bool:
            node.consensus().die()
            return gate(node).is_leased()

        assert not node.in_loop(die)


def test_keys_expire_by_the_clock_of_the_lease(tmp_path: Path) -> None:
    log = FakeLog()
    with running(tmp_path, log, reads="lease") as node, node.client() as client:
        client.ask("SET k 1 PX 1000")
        clock = Clock(node)
        show_lease(node, clock, len(log.records), 100, log.time_ms + 999)
        assert client.ask("GET k") == "1"
        show_lease(node, clock, len(log.records), 100, log.time_ms + 1000)
        assert client.ask("GET k") is None
        assert log.by_lease == []


def test_a_linearizable_read_trusts_only_the_lease_of_a_sole_voter(tmp_path: Path) -> None:
    """The applied log can still name one voter when consensus has promoted a second."""
    log = FakeLog()
    with running(tmp_path, log) as node, node.client() as client:
        client.ask("SET k 1")
        clock = Clock(node)
        node.in_loop(lambda: gate(node).set_voters(1))
        show_lease(node, clock, len(log.records), SOLE_VOTER + 10)
        assert (client.ask("GET k"), log.by_lease) == ("1", [])
        clock.pass_ms(10)
        assert (client.ask("GET k"), log.by_lease) == ("1", [False])
        show_lease(node, clock, len(log.records), 10)
        assert (client.ask("GET k"), log.by_lease) == ("1", [False, False])
        assert info(node)["reads_linearizable"] == 3


def test_a_no_op_is_logged_with_the_write_behind_it(tmp_path: Path) -> None:
    """At the time of reads it could find an item that has expired by the time of that write."""
    log = FakeLog()
    with running(tmp_path, log) as node, node.client() as client:
        client.ask("SADD s a")
        node.in_loop(lambda: gate(node).set_voters(1))
        show_lease(node, Clock(node), len(log.records), SOLE_VOTER + 10)
        service(node).front.dispatch_table.known["SADD"].noop_score = 48
        entries = len(log.records)
        assert (client.ask("SADD s a"), len(log.records)) == (0, entries)
        assert client.ask("SADD s a", "SET k 1") == [0, "OK"]
        assert b"SADD" in bytes(log.records[entries])
