"""Founding through one name for all nodes yields one cluster, in whatever order they appear."""

import asyncio
from collections.abc import Mapping, Sequence

import pytest

from pyraft_fast._config.address import Address
from pyraft_fast._consensus.membership.founding import Bootstrap, ProbeDelay, decide
from pyraft_fast._consensus.membership.probes import ProbeReply
from pyraft_fast._consensus.transport.dialer import Unreachable
from tests.unit.consensus.hosts import WAIT_SECONDS, Host, make_joiner, run_with, until

NAME = "pods:5010"


class Seeker:
    """A node without files, for which the name resolves to the hosts in `seen`."""

    def __init__(self, host: Host, seen: Sequence[Host], expect: int) -> None:
        self.host = host
        self.seen = list(seen)
        given = {"ensemble": {f"__TEMP_{NAME}__": NAME}, "expect": expect or None}
        self.joiner = make_joiner(host, [], self.look_up, **given)
        self.task = asyncio.ensure_future(self.joiner.run())

    async def look_up(self, text: str) -> list[Address]:
        assert text == NAME
        if not self.seen:
            raise Unreachable("pods cannot be looked up")
        return [Address("127.0.0.1", host.port) for host in self.seen]

    @property
    def last_line(self) -> str:
        return self.host.lines[-1] if self.host.lines else ""


async def found_by(seekers: Sequence[Seeker]) -> list[str]:
    """Wait for a founder, let the others keep asking for a while, and return all founders."""
    await until(lambda: any(seeker.task.done() for seeker in seekers))
    rounds = 3 * [None]
    for _ in rounds:
        await asyncio.gather(*(seeker.joiner._ask_all() for seeker in seekers))
    return [seeker.host.identity.nid for seeker in seekers if seeker.task.done()]


def end(seekers: Sequence[Seeker]) -> None:
    for seeker in seekers:
        seeker.task.cancel()


def test_a_replica_that_expects_no_others_founds_a_cluster_alone() -> None:
    host = Host("n1")

    async def test() -> None:
        assert await asyncio.wait_for(Seeker(host, [host], 1).task, WAIT_SECONDS) == Bootstrap(1)

    run_with([host], test)


def test_replicas_that_appear_one_after_another_found_one_cluster() -> None:
    hosts = [Host("n1"), Host("n2"), Host("n3")]

    async def test() -> None:
        seekers = [Seeker(host, [], 3) for host in hosts]
        for count in (1, 2):
            for seeker in seekers:
                seeker.seen = hosts[-count:]
            text = f"{count} of 3 nodes are up"
            some = seekers[-count:]
            await until(lambda t=text, some=some: all(t in s.last_line for s in some))
        assert not any(seeker.task.done() for seeker in seekers)
        for seeker in seekers:
            seeker.seen = hosts
        assert await found_by(seekers) == ["n1"]
        assert seekers[0].task.result() == Bootstrap(3)
        end(seekers)

    run_with(hosts, test)


@pytest.mark.parametrize("with_itself", [True, False])
def test_pairs_that_see_nobody_else_found_nothing_and_are_told_why(with_itself: bool) -> None:
    hosts = [Host("n1"), Host("n2"), Host("n3"), Host("n4")]

    async def test() -> None:
        seekers = []
        for number, host in enumerate(hosts):
            pair = hosts[:2] if number < 2 else hosts[2:]
            seekers.append(Seeker(host, [h for h in pair if with_itself or h is not host], 0))
        await until(lambda: all("--expect 3" in seeker.last_line for seeker in seekers))
        assert not any(seeker.task.done() for seeker in seekers)
        end(seekers)

    run_with(hosts, test)


def test_more_replicas_than_expected_are_in_the_same_cluster() -> None:
    hosts = [Host("n1"), Host("n2"), Host("n3"), Host("n4")]

    async def test() -> None:
        seekers = [Seeker(host, hosts, 3) for host in hosts]
        assert await found_by(seekers) == ["n1"]
        assert seekers[0].task.result() == Bootstrap(4)
        end(seekers)

    run_with(hosts, test)


def test_founding_waits_for_a_node_that_expects_more_members() -> None:
    hosts = [Host("n1"), Host("n2")]

    async def test() -> None:
        seekers = [Seeker(hosts[0], hosts, 2), Seeker(hosts[1], hosts, 3)]
        await until(lambda: "node n2's list (not complete yet)" in seekers[0].last_line)
        await until(lambda: "2 of 3 nodes are up: n1, n2" in seekers[1].last_line)
        end(seekers)

    run_with(hosts, test)


def loader(nid: str, backup: str, loads: bool = True) -> ProbeReply:
    listing = ("n1", "n2", "n3")
    return ProbeReply(nid, f"{nid}:1", ord(nid[-1]), 0, loads, False, listing, "", backup)


@pytest.mark.parametrize(
    ("backups", "expected"),
    [
        ({"n1": "a", "n2": "a", "n3": "a"}, Bootstrap(3)),
        ({"n1": "a"}, Bootstrap(3)),
        ({"n2": "a", "n3": "a"}, "node n2 will found"),
        ({"n1": "a", "n3": "b"}, "different files were given with -l (node n1: a; node n3: b)"),
        ({"n2": "a", "n3": "b"}, "different files"),
    ],
)
def test_a_backup_is_loaded_once_and_two_are_refused(
    backups: Mapping[str, str], expected: Bootstrap | str
) -> None:
    me, *others = (loader(n, backups.get(n, ""), n in backups) for n in ("n1", "n2", "n3"))
    verdict = decide(me, {other.addr: other for other in others}, {})
    if isinstance(expected, str):
        assert isinstance(verdict, ProbeDelay)
        assert expected in verdict.reason
    else:
        assert verdict == expected
