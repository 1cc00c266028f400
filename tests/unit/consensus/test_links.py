"""Peer links and requests over loopback: greeting, refusal, redial, a peer that does not read."""

import asyncio
import random

import pytest

from pyraft_fast._config.address import Address
from pyraft_fast._consensus.membership import announcer
from pyraft_fast._consensus.membership.founding import Bootstrap, Join
from pyraft_fast._consensus.membership.probes import Probe, ProbeReply
from pyraft_fast._consensus.transport import link, sender
from pyraft_fast._consensus.transport.dialer import Unreachable, ask, look_up
from pyraft_fast._consensus.transport.frames import FrameType
from pyraft_fast._consensus.transport.identity import Hello
from pyraft_fast._consensus.transport.receiver import Caller
from pyraft_fast._native._wire import encode_frame
from pyraft_fast.errors import MembershipError, StartError, TryAgain
from tests.unit.consensus.hosts import (
    WAIT_SECONDS,
    Host,
    make_joiner,
    message,
    port_pair,
    run_with,
    until,
)


def test_frames_arrive_in_order_from_whom_they_came() -> None:
    one, two = Host("n1"), Host("n2")

    async def test() -> None:
        one.links.follow([two.target])
        await until(lambda: one.up == ["n2"])
        for number in range(100):
            assert one.links.send("n2", message(number, b"x" * number))
        await until(lambda: len(two.frames) == 100)
        assert [(nid, head) for nid, _, head, _ in two.frames] == [
            ("n1", {"n": number}) for number in range(100)
        ]
        assert two.frames[7][3] == b"x" * 7

    run_with([one, two], test)


def test_a_link_is_dialled_again_after_the_peer_closed_it() -> None:
    one, two = Host("n1"), Host("n2")

    async def test() -> None:
        one.links.follow([two.target])
        await until(lambda: one.up == ["n2"])
        two.server.drop("n1")
        await until(lambda: one.up == ["n2", "n2"])
        assert one.down == ["n2"]

    run_with([one, two], test)


def test_a_bad_frame_closes_only_its_own_link() -> None:
    one, two, three = Host("n1"), Host("n2"), Host("n3")

    async def test() -> None:
        one.links.follow([two.target])
        three.links.follow([two.target])
        await until(lambda: one.up and three.up)
        one.links.send("n2", [encode_frame(FrameType.REFUSE, {})])
        await until(lambda: one.up == ["n2", "n2"])
        assert any("told to refuse" in line for line in two.lines)
        assert three.down == []

    run_with([one, two, three], test)


@pytest.mark.parametrize(
    ("changes", "text"),
    [
        ({"cluster": 6}, "a different cluster"),
        ({"cluster": 0}, "looking for its cluster"),
        ({"nid": "other"}, "there is node other"),
        ({"incarnation": 77}, "set up again"),
    ],
)
def test_a_refused_greeting_says_why(changes: dict[str, object], text: str) -> None:
    one, two = Host("n1"), Host("n2")
    target = two.target
    two._identity = two._identity._replace(**changes)  # type: ignore[arg-type]

    async def test() -> None:
        one.links.follow([target])
        await until(lambda: one.refusals)
        assert text in one.refusals[0].reason
        assert one.up == []

    run_with([one, two], test)


def fill(host: Host, nid: str) -> None:
    """Send until the link takes no more."""
    sent = 0
    while host.links.send(nid, message(sent, bytes(1 << 18))):
        sent += 1
        assert sent < 1000


def test_a_peer_that_reads_slowly_is_sent_no_more_and_stays(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(sender, "PEER_QUEUE_BYTES_MAX", 1 << 20)
    one, two = Host("n1"), Host("n2")

    async def test() -> None:
        one.links.follow([two.target])
        await until(lambda: one.up)
        fill(one, "n2")
        queued, moved = one.links.queued_bytes("n2"), one.links.moved_bytes("n2")
        assert queued > 1 << 20
        await until(lambda: one.links.moved_bytes("n2") > moved)
        await until(lambda: one.links.send("n2", message(0)))
        await until(lambda: not one.links.queued_bytes("n2"))
        assert one.links.moved_bytes("n2") >= moved + queued
        assert not one.down

    run_with([one, two], test)


def test_queued_frames_arrive_although_the_link_is_dropped() -> None:
    """This is how a removed node gets the end of the log."""
    one, two = Host("n1"), Host("n2")

    async def test() -> None:
        one.links.follow([two.target])
        await until(lambda: one.up)
        assert one.links.send("n2", message(1, bytes(1 << 25)))
        assert one.links.send("n2", message(2))
        one.links.follow([])
        await until(lambda: len(two.frames) == 2)

    run_with([one, two], test)


def test_bytes_of_a_long_frame_are_told_before_it_is_whole() -> None:
    one, two = Host("n1"), Host("n2")
    whole: list[int] = []  # how many frames had arrived when each part was told

    def peer_part(caller: Caller) -> None:
        two.parts.append(caller)
        whole.append(len(two.frames))

    two.peer_part = peer_part  # type: ignore[method-assign]

    async def test() -> None:
        one.links.follow([two.target])
        await until(lambda: one.up)
        assert one.links.send("n2", message(1))
        await until(lambda: two.frames)
        assert two.parts == []
        assert one.links.send("n2", message(2, bytes(1 << 23)))
        await until(lambda: two.parts)
        assert whole[0] == 1
        assert (two.parts[0].nid, two.parts[0].incarnation) == ("n1", one.identity.incarnation)
        await until(lambda: len(two.frames) == 2)

    run_with([one, two], test)


def test_a_peer_that_does_not_read_is_cut(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(sender, "PEER_QUEUE_BYTES_MAX", 1 << 20)
    monkeypatch.setattr(sender, "STUCK_SECONDS", 0.02)
    one, two, three = Host("n1"), Host("n2"), Host("n3")

    async def test() -> None:
        one.links.follow([two.target, three.target])
        await until(lambda: len(one.up) == 2)
        for connection in two.server._connections:
            assert connection._transport is not None
            connection._transport.pause_reading()
        fill(one, "n2")
        assert one.links.is_up("n2"), "it may be slow"
        await until(lambda: not one.links.send("n2", message(0)) and one.down)
        assert one.down == ["n2"]
        assert not one.links.is_up("n2")
        assert one.links.moved_bytes("n2") == 0, "what was queued has not left"
        assert one.links.send("n3", message(1))
        await until(lambda: three.frames)

    run_with([one, two, three], test)


def test_a_member_that_moved_is_found_by_hint() -> None:
    one, two, gone = Host("n1"), Host("n2"), Host("n9")

    async def test() -> None:
        gone.server.close()
        one.links.follow([two.target._replace(addr=gone.target.addr)])
        one.links.hint("n2", two.target.addr)
        await until(lambda: one.up == ["n2"])

    run_with([one, two, gone], test)


def test_a_link_leaves_a_frozen_process_for_the_one_that_has_called_from_elsewhere() -> None:
    one, frozen, moved = Host("n1"), Host("n2"), Host("n2")

    async def test() -> None:
        one.links.follow([frozen.target._replace(incarnation=0)])
        await until(lambda: one.up == ["n2"])
        one.links.greeted("n2", frozen.target.addr)
        assert one.links.is_up("n2")
        one.links.greeted("n2", moved.target.addr)
        await until(lambda: "n1" in moved.server.callers())

    run_with([one, frozen, moved], test)


def test_garbage_on_the_peer_port_hurts_nobody() -> None:
    """After 60 connections with noise or a damaged greeting, the real peer's link must still
    deliver, and must never have gone down."""
    one, two = Host("n1"), Host("n2")
    rng = random.Random(3)

    async def test() -> None:
        one.links.follow([two.target])
        await until(lambda: one.up == ["n2"])
        hello = encode_frame(FrameType.HELLO, Hello(one.identity, "n2", 0).header())
        for _ in range(60):
            reader, writer = await asyncio.open_connection("127.0.0.1", two.port + 1)
            noise = bytearray(hello if rng.random() < 0.5 else rng.randbytes(300))
            for _ in range(rng.randrange(1, 4)):
                noise[rng.randrange(4, len(noise))] ^= 1 << rng.randrange(8)
            writer.write(noise)
            writer.write_eof()
            await asyncio.wait_for(reader.read(), WAIT_SECONDS)
            writer.close()
        assert one.links.send("n2", message(1))
        await until(lambda: two.frames)
        assert one.down == []

    run_with([one, two], test)


def test_requests_are_answered_or_refused_by_class() -> None:
    one = Host("n1")

    def answers(op: str, args: dict[str, object]) -> dict[str, object]:
        if op == "LATER":
            raise TryAgain("not now")
        if op == "NEVER":
            raise MembershipError("no")
        return {"op": op, **args}

    one.answers = answers

    async def test() -> None:
        at = Address("127.0.0.1", one.port)
        assert await ask(at, "ECHO", {"x": 1}, WAIT_SECONDS) == {"op": "ECHO", "x": 1}
        with pytest.raises(TryAgain, match="not now"):
            await ask(at, "LATER", {}, WAIT_SECONDS)
        with pytest.raises(MembershipError):
            await ask(at, "NEVER", {}, WAIT_SECONDS)

    run_with([one], test)


def test_silence_and_unknown_names_are_unreachable() -> None:
    async def test() -> None:
        with pytest.raises(Unreachable):
            await look_up("no-such-host.invalid:5000")
        listener, port = port_pair()
        listener.close()
        with pytest.raises(Unreachable):
            await ask(Address("127.0.0.1", port), "PROBE", {}, 1.0)

    run_with([], test)


def test_three_fresh_nodes_agree_on_one_founder_and_the_others_join() -> None:
    hosts = [Host("n1"), Host("n2"), Host("n3")]
    joined: list[object] = []

    def lead(op: str, args: dict[str, object]) -> dict[str, object]:
        if op == "JOIN":
            joined.append(args["nid"])
            return {}
        me = hosts[0].identity
        return {
            "nid": me.nid, "addr": me.addr, "incarnation": me.incarnation, "cluster": 42,
            "loads": False, "removed": False, "listing": [], "leader_addr": me.addr,
        }  # fmt: skip

    async def found() -> None:
        joiner = make_joiner(hosts[0], hosts[1:])
        assert await joiner.run() == Bootstrap(3)
        hosts[0].answers = lead

    async def join(host: Host) -> None:
        verdict = await make_joiner(host, [h for h in hosts if h is not host]).run()
        assert isinstance(verdict, Join)
        assert verdict.cluster == 42

    async def test() -> None:
        tasks = [found(), join(hosts[1]), join(hosts[2])]
        await asyncio.wait_for(asyncio.gather(*tasks), WAIT_SECONDS)
        assert sorted(map(str, joined)) == ["n2", "n3"]

    run_with(hosts, test)


def test_a_refused_joiner_stops_with_the_reason() -> None:
    one, two = Host("n1"), Host("n2")

    async def test() -> None:
        joiner = make_joiner(two, [one])

        def refuse(op: str, args: dict[str, object]) -> dict[str, object]:
            if op == "JOIN":
                raise MembershipError("node id n2 is taken by elsewhere:1")
            me = one.identity
            return ProbeReply(me.nid, me.addr, me.incarnation, 5, False, False, (), "").value()

        one.answers = refuse
        with pytest.raises(StartError, match="taken by elsewhere"):
            await asyncio.wait_for(joiner.run(), WAIT_SECONDS)

    run_with([one, two], test)


def test_a_name_with_addresses_of_both_families_stands_for_one_machine() -> None:
    """Each node listens on one of the addresses, so the other address never answers."""
    one, two = Host("n1"), Host("n2")

    async def both(text: str) -> list[Address]:
        port = int(text.rpartition(":")[2])
        return [Address("::1", port), Address("127.0.0.1", port)]

    async def test() -> None:
        founder, other = make_joiner(one, [two], both), make_joiner(two, [one], both)
        waiting = asyncio.ensure_future(other.run())
        assert await asyncio.wait_for(founder.run(), WAIT_SECONDS) == Bootstrap(2)
        waiting.cancel()

    run_with([one, two], test)


def test_a_link_tries_every_address_of_a_name(monkeypatch: pytest.MonkeyPatch) -> None:
    one, two = Host("n1"), Host("n2")

    async def both(text: str) -> list[Address]:
        return [Address("::1", two.port), Address("127.0.0.1", two.port)]

    monkeypatch.setattr(link, "look_up", both)

    async def test() -> None:
        one.links.follow([two.target._replace(addr=f"n2.example:{two.port}")])
        await until(lambda: one.up == ["n2"])
        assert one.links.send("n2", message(1))
        await until(lambda: two.frames)

    run_with([one, two], test)


def test_members_are_found_behind_a_silent_address(monkeypatch: pytest.MonkeyPatch) -> None:
    one = Host("n1")

    async def both(text: str) -> list[Address]:
        if text == "nobody:1":
            raise Unreachable("no such name")
        return [Address("::1", one.port), Address("127.0.0.1", one.port)]

    monkeypatch.setattr(announcer, "look_up", both)

    async def test() -> None:
        joiner = make_joiner(one, [])
        assert await announcer._probe_all("nobody:1", Probe(), None) == []
        assert await announcer._probe_all("pods:1", Probe(), None) == [joiner.answer()]

    run_with([one], test)


def test_an_unreachable_member_is_logged_with_the_reason() -> None:
    one, away = Host("n1"), Host("n2")
    away.listener.close()

    async def test() -> None:
        looking = asyncio.ensure_future(make_joiner(one, [away]).run())
        await until(lambda: any("looking for" in line for line in one.lines))
        looking.cancel()
        (line,) = [line for line in one.lines if "looking for" in line]
        assert f"no answer yet from 127.0.0.1:{away.port} (" in line
        assert f"(127.0.0.1:{away.port + 1} cannot be reached: " in line

    run_with([one], test)
