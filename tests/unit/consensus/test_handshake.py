"""Nodes prove that they belong to the same cluster before anything else they send is used."""

import asyncio
import contextlib
import os
import socket
import ssl
from itertools import pairwise
from pathlib import Path
from typing import Any
from unittest.mock import Mock

import pytest

from pyraft_fast._config.address import Address
from pyraft_fast._config.settings import Settings
from pyraft_fast._consensus.transport import handshake, server
from pyraft_fast._consensus.transport.dialer import Unreachable, ask
from pyraft_fast._consensus.transport.frames import FrameType
from pyraft_fast._consensus.transport.handshake import Principal, make_authenticator
from pyraft_fast._consensus.transport.identity import Hello, Identity
from pyraft_fast._native._wire import FrameReader, encode_frame
from pyraft_fast._security import secrets
from pyraft_fast._security.secrets import CALLED, CALLING, code_of
from pyraft_fast.errors import RaftException
from tests.support.certificates import BOTH, SERVER_ONLY, Authority
from tests.unit.consensus.hosts import Host, run_with, until

SECRET = "a secret that only nodes know"
OTHER = "another one, of another cluster"


def with_auth(nid: str, **given: Any) -> Host:
    """A node that was started with these settings."""
    host = Host(nid)
    settings = Settings(nid, host.identity.addr, **given)
    who = Principal(host.identity.cluster, nid)
    host.auth = make_authenticator(
        settings, lambda: who, lambda level, text: host.lines.append(text)
    )
    return host


def link(one: Host, other: Host) -> Any:
    """Dial `other` from `one`. The result is true when the link is up on both sides."""
    one.links.follow([other.target])
    nid = one.identity.nid
    return lambda: one.links.is_up(other.identity.nid) and nid in other.server.callers()


@pytest.fixture
def certificates(tmp_path: Path) -> Any:
    authority = Authority(tmp_path)

    def settings(name: str) -> dict[str, Any]:
        cert, key = authority.sign(name)
        return {
            "tls_cluster": True,
            "tls_cert_file": cert,
            "tls_key_file": key,
            "tls_ca_cert_file": str(authority.file),
        }

    return settings


def test_a_peer_with_the_secret_gets_a_link_and_replies() -> None:
    one, two = with_auth("n1", cluster_secret=SECRET), with_auth("n2", cluster_secret=SECRET)
    two.answers = lambda op, args: {"op": op}

    async def test() -> None:
        await until(link(one, two))
        assert one.links.send("n2", [encode_frame(FrameType.NOTE, {"to": "n2"}, 3), b"abc"])
        await until(lambda: two.frames)
        assert two.frames == [("n1", FrameType.NOTE, {"to": "n2"}, b"abc")]
        assert two.server.unproven() == []
        at = Address("127.0.0.1", two.port)
        assert await ask(at, "PROBE", {}, 5.0, one.auth) == {"op": "PROBE"}

    run_with([one, two], test)


@pytest.mark.parametrize(
    ("mine", "theirs", "said"),
    [
        ({}, {"cluster_secret": SECRET}, "asks for a cluster secret"),
        ({"cluster_secret": SECRET}, {}, "has no cluster secret"),
        ({"cluster_secret": OTHER}, {"cluster_secret": SECRET}, "has a different cluster secret"),
    ],
)
def test_a_peer_without_the_secret_gets_only_the_reason_for_its_refusal(
    mine: dict[str, Any], theirs: dict[str, Any], said: str
) -> None:
    one, two = with_auth("n1", **mine), with_auth("n2", **theirs)
    two.answers = lambda op, args: {"secret": "members"}

    async def test() -> None:
        one.links.follow([two.target])
        await until(lambda: any(said in line for line in one.lines))
        with pytest.raises(RaftException, match=said):
            await ask(Address("127.0.0.1", two.port), "PROBE", {}, 5.0, one.auth)
        assert not one.up and not two.server.callers()

    run_with([one, two], test)


def frames_of(sock: socket.socket) -> list[Any]:
    """Return all frames that arrive until the other side closes."""
    reader = FrameReader()
    while data := sock.recv(65536):
        reader.feed(data)
    return list(reader.frames())


def test_a_stranger_learns_nothing_of_the_node() -> None:
    host = with_auth("n1", cluster_secret=SECRET)
    host.answers = lambda op, args: {"members": "all"}
    hello = Hello(Identity(5, "n2", "", 7), "n1", 0).header()
    first: list[tuple[FrameType, dict[str, Any]]] = [
        (FrameType.HELLO, hello),
        (FrameType.REQUEST, {"version": 1, "op": "PROBE", "args": {}}),
        (FrameType.PROOF, {"cluster": 5, "nid": "n2", "to": "n1", "code": bytes(32)}),
        (FrameType.MESSAGE, {}),
    ]

    def knock(kind: FrameType, header: dict[str, Any]) -> list[Any]:
        with socket.create_connection(("127.0.0.1", host.port + 1), 5) as sock:
            sock.sendall(encode_frame(kind, header))
            return frames_of(sock)

    async def test() -> None:
        for kind, header in first * 20:
            for frame in await asyncio.to_thread(knock, kind, header):
                assert set(frame.header) <= {"code", "reason", "ok", "text"}
                assert "n1" not in str(frame.header)
        assert len(host.lines) <= 1 + server.LOG_LINES_MAX
        assert not host.frames and not host.server.callers()

    run_with([host], test)


def test_a_code_serves_one_connection_one_direction_and_one_node() -> None:
    """A code obtained from a node on another connection is refused, even by that node."""
    host = with_auth("n1", cluster_secret=SECRET)

    def knock(side: str, to: str, is_fresh: bool) -> list[Any]:
        with socket.create_connection(("127.0.0.1", host.port + 1), 5) as sock:
            mine = bytes(32)
            sock.sendall(encode_frame(FrameType.PROVE, {"version": 1, "nonce": mine}))
            reader = FrameReader()
            while not (found := list(reader.frames())):
                reader.feed(sock.recv(65536))
            theirs = found[0].header["nonce"] if is_fresh else bytes(32)
            code = code_of(SECRET.encode(), side, [mine, theirs], 5, "n2", to)
            proof = {"cluster": 5, "nid": "n2", "to": to, "code": code}
            sock.sendall(encode_frame(FrameType.PROOF, proof))
            sock.shutdown(socket.SHUT_WR)
            return [frame.type for frame in frames_of(sock)]

    async def test() -> None:
        assert await asyncio.to_thread(knock, CALLING, "n1", True) == [FrameType.PROOF]
        assert await asyncio.to_thread(knock, CALLED, "n1", True) == [FrameType.REFUSE]
        assert await asyncio.to_thread(knock, CALLING, "n3", True) == [FrameType.REFUSE]
        assert await asyncio.to_thread(knock, CALLING, "n1", False) == [FrameType.REFUSE]

    run_with([host], test)


def test_silent_strangers_do_not_keep_members_out(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(server, "CALLERS_MAX", 8)
    one, two = with_auth("n1", cluster_secret=SECRET), with_auth("n2", cluster_secret=SECRET)

    async def test() -> None:
        strangers = [socket.create_connection(("127.0.0.1", two.port + 1), 5) for _ in range(20)]
        await until(link(one, two))
        for stranger in strangers:
            stranger.close()

    run_with([one, two], test)


@pytest.mark.parametrize("secret", [{}, {"cluster_secret": SECRET}])
def test_links_carry_frames_and_requests_over_tls(
    certificates: Any, secret: dict[str, Any]
) -> None:
    one = with_auth("n1", **certificates("n1"), **secret)
    two = with_auth("n2", **certificates("n2"), **secret)
    two.answers = lambda op, args: args
    long = bytes(range(256)) * 40_000

    async def test() -> None:
        await until(link(one, two))
        frame = encode_frame(FrameType.NOTE, {}, len(long))
        assert one.links.send("n2", [frame, long])
        await until(lambda: two.frames)
        assert two.frames[0][3] == long
        assert two.server.unproven() == []
        at = Address("127.0.0.1", two.port)
        assert await ask(at, "PROBE", {"x": "y" * 60_000}, 5.0, one.auth) == {"x": "y" * 60_000}
        one.links.close()
        await until(lambda: not two.server.callers())

    run_with([one, two], test)


def test_a_certificate_of_another_authority_is_refused(certificates: Any, tmp_path: Path) -> None:
    (tmp_path / "b").mkdir()
    cert, key = Authority(tmp_path / "b").sign("n1")
    one = with_auth("n1", **{**certificates("n1"), "tls_cert_file": cert, "tls_key_file": key})
    two, plain = with_auth("n2", **certificates("n2")), with_auth("n3")

    async def test() -> None:
        one.links.follow([two.target])
        plain.links.follow([two.target])
        await until(lambda: any("unknown ca" in line for line in one.lines))
        await until(lambda: any("asks for TLS between nodes" in line for line in plain.lines))
        with pytest.raises(Unreachable, match="cannot be contacted"):
            await ask(Address("127.0.0.1", plain.port), "PROBE", {}, 5.0, two.auth)
        assert not two.server.callers()

    run_with([one, two, plain], test)


@pytest.mark.parametrize(("insecure", "lack"), [(False, handshake.NO_SECRET), (True, "")])
def test_adding_a_secret_opens_the_port_to_no_further_host(insecure: bool, lack: str) -> None:
    given: dict[str, Any] = {
        "cluster_secret": SECRET,
        "accept_unproven": True,
        "insecure": insecure,
    }
    auth = make_authenticator(Settings("n1", "192.0.2.1:5010", **given), Mock(), Mock())
    ends = {"peername": ("192.0.2.2", 4000), "sockname": ("192.0.2.1", 5011)}
    assert handshake.ServerHandshake(auth, Mock(get_extra_info=ends.get)).lack == lack


@pytest.mark.parametrize("is_encrypted", [False, True])
def test_nodes_that_change_talk_to_all_others(certificates: Any, is_encrypted: bool) -> None:
    """To add a credential, all nodes first get it but accept peers without it, then require it."""

    def given(nid: str) -> dict[str, Any]:
        return {"cluster_secret": SECRET, **(certificates(nid) if is_encrypted else {})}

    before = with_auth("n1")
    changing = [with_auth(nid, accept_unproven=True, **given(nid)) for nid in ("n2", "n3")]
    after = with_auth("n4", **given("n4"))
    pairs = [
        (before, changing[0]), (changing[0], before), (changing[0], changing[1]),
        (changing[1], after), (after, changing[0]),
    ]  # fmt: skip

    async def test() -> None:
        for one, other in pairs:
            await until(link(one, other))
        assert changing[0].server.unproven() == ["n1"]
        assert not after.server.unproven()

    run_with([before, *changing, after], test)


def test_a_secret_is_changed_line_by_line(tmp_path: Path) -> None:
    """Old; old and new; new and old; new. Nodes at adjacent steps always accept each other."""
    steps = [[SECRET], [SECRET, OTHER], [OTHER, SECRET], [OTHER]]
    hosts = []
    for number, lines in enumerate(steps, 1):
        (file := tmp_path / f"{number}").write_text("\n".join([*lines, ""]))
        hosts.append(with_auth(f"n{number}", cluster_secret_file=file))

    async def test() -> None:
        for one, other in pairwise(hosts):
            await until(link(one, other))
            await until(link(other, one))

    run_with(hosts, test)


def certified(nid: str, signer: Authority, purposes: list[str], **given: Any) -> Host:
    """A node that trusts ca.crt, with a certificate from `signer`."""
    cert, key = signer.sign(nid, purposes=purposes)
    return with_auth(
        nid,
        tls_cluster=True,
        tls_cert_file=cert,
        tls_key_file=key,
        tls_ca_cert_file=signer.folder / "ca.crt",
        **given,
    )


@pytest.mark.parametrize(("purposes", "secret"), [(SERVER_ONLY, None), (BOTH, SECRET)])
def test_a_server_only_certificate_links_both_ways(
    tmp_path: Path, purposes: list[str], secret: str | None
) -> None:
    authority = Authority(tmp_path)
    one = certified("n1", authority, SERVER_ONLY, cluster_secret=secret)
    two = certified("n2", authority, purposes, cluster_secret=secret)
    body = bytes(range(251)) * 4000

    async def test() -> None:
        await until(link(one, two))
        await until(link(two, one))
        assert one.links.send("n2", [encode_frame(FrameType.NOTE, {}, len(body)), body])
        await until(lambda: two.frames)
        assert two.frames == [("n1", FrameType.NOTE, {}, body)]

    run_with([one, two], test)


@pytest.mark.parametrize("case", ["another authority", "no certificate", "a web server"])
def test_a_caller_without_a_client_certificate_is_still_checked(tmp_path: Path, case: str) -> None:
    authority = Authority(tmp_path)
    signer = Authority(tmp_path, "other") if case == "another authority" else authority
    one = certified("n1", signer, SERVER_ONLY)
    two = certified("n2", authority, BOTH if case == "a web server" else SERVER_ONLY)
    two.answers = lambda op, args: {"op": op}
    assert one.auth is not None
    contexts = one.auth._tls_contexts()
    contexts.client, contexts.is_server_only = authority.context(), case != "no certificate"
    contexts.client.check_hostname = False

    async def test() -> None:
        with pytest.raises(Unreachable):
            await ask(Address("127.0.0.1", two.port), "PROBE", {}, 5.0, one.auth)

    run_with([one, two], test)


def with_tls(nid: str, signer: Authority, **given: Any) -> Host:
    """A node with `--tls-port`, whose certificate is from `signer`."""
    cert, key = signer.sign(nid)
    files = {"tls_cert_file": cert, "tls_key_file": key, "tls_ca_cert_file": signer.file}
    return with_auth(nid, **{"tls_port": 6380, **files, **given})


def test_a_certificate_without_a_secret_makes_no_node(tmp_path: Path) -> None:
    authority = Authority(tmp_path)
    client, node = with_tls("n1", authority, insecure=True), with_tls("n2", authority)
    node.answers = client.answers = lambda op, args: {"op": op}

    async def test() -> None:
        with pytest.raises(RaftException, match="has no cluster secret"):
            await ask(Address("127.0.0.1", node.port), "PROBE", {}, 5.0, client.auth)
        with pytest.raises(Unreachable, match="not trusted without a secret"):
            await ask(Address("127.0.0.1", client.port), "PROBE", {}, 5.0, node.auth)

    run_with([client, node], test)


async def relay(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
    with contextlib.suppress(OSError), contextlib.closing(writer):
        while data := await reader.read(65536):
            writer.write(data)


@pytest.mark.parametrize("version", ["TLSv1.2", "TLSv1.3"])
@pytest.mark.parametrize("has_authority", [True, False])
def test_another_certificate_of_the_authority_cannot_sit_between_nodes(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, version: str, has_authority: bool
) -> None:
    authority = Authority(tmp_path)
    given = {"cluster_secret": SECRET, "tls_protocols": version}
    if not has_authority:
        given |= {"tls_ca_cert_file": None, "tls_auth_clients": "no"}
    one, two = with_tls("n1", authority, **given), with_tls("n2", authority, **given)
    two.answers = lambda op, args: {"op": op}
    serving = ssl.create_default_context(ssl.Purpose.CLIENT_AUTH)
    serving.load_cert_chain(*authority.sign("between"))

    async def pass_on(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        calling = authority.context("between")
        theirs = await asyncio.open_connection("127.0.0.1", two.port + 1, ssl=calling)
        await asyncio.gather(relay(reader, theirs[1]), relay(theirs[0], writer))

    async def test() -> None:
        direct = Address("127.0.0.1", two.port)
        assert await ask(direct, "PROBE", {}, 5.0, one.auth) == {"op": "PROBE"}
        async with await asyncio.start_server(pass_on, "127.0.0.1", 0, ssl=serving) as between:
            relayed = Address("127.0.0.1", between.sockets[0].getsockname()[1] - 1)
            with pytest.raises(Unreachable, match="something in between ends TLS"):
                await ask(relayed, "PROBE", {}, 5.0, one.auth)

            # A nonce without the mark does not turn the binding off.
            monkeypatch.setattr(handshake, "new_nonce", lambda: os.urandom(secrets.NONCE_BYTES))
            with pytest.raises(Unreachable, match="something in between ends TLS"):
                await ask(relayed, "PROBE", {}, 5.0, one.auth)

    run_with([one, two], test)


def test_insecure_permits_a_plain_link_but_still_asks_for_the_secret(tmp_path: Path) -> None:
    authority = Authority(tmp_path)
    lenient = with_tls("n1", authority, cluster_secret=SECRET, insecure=True)
    strict = with_tls("n2", authority, cluster_secret=SECRET)
    plain, stranger = with_auth("n3", cluster_secret=SECRET), with_auth("n4", insecure=True)

    async def test() -> None:
        for other in (strict, plain):
            await until(link(lenient, other))
            await until(link(other, lenient))
        for caller, called, said in [
            (stranger, lenient, "asks for a cluster secret"),
            (plain, strict, "asks for TLS"),
            (strict, plain, "has no TLS yet"),
        ]:
            with pytest.raises(RaftException, match=said):
                await ask(Address("127.0.0.1", called.port), "PROBE", {}, 5.0, caller.auth)

    run_with([lenient, strict, plain, stranger], test)


def test_a_byte_order_mark_is_no_part_of_the_secret() -> None:
    marked = with_auth("n1", cluster_secret="\ufeff" + SECRET)
    plain = with_auth("n2", cluster_secret=SECRET)

    async def test() -> None:
        await until(link(marked, plain))
        await until(link(plain, marked))

    run_with([marked, plain], test)
