"""What a node reports when it is reachable from outside, and which clients protected mode bars."""

import socket
from functools import partial
from pathlib import Path
from typing import Any

import pytest

from pyraft_fast._config.settings import Settings
from pyraft_fast._server.process import protected_mode
from pyraft_fast._server.process.protected_mode import exposure, refuse_stranger
from tests.unit.server.fake import running

SECRET = "a secret that only nodes know"
FILES = {"tls_cert_file": "a", "tls_key_file": "b", "tls_ca_cert_file": "c"}


@pytest.mark.parametrize(
    ("address", "given", "said"),
    [
        ("127.0.0.1:5010", {}, []),
        ("[::1]:5010", {}, []),
        ("192.168.2.7:5010", {"bind": "127.0.0.1"}, []),
        ("192.168.2.7:5010", {}, ["--requirepass", "--cluster-secret-file"]),
        ("127.0.0.1:5010", {"bind": "0.0.0.0"}, ["--requirepass", "--cluster-secret-file"]),
        ("192.168.2.7:5010", {"password": "x"}, ["--cluster-secret-file"]),
        ("192.168.2.7:5010", {"protected": True}, ["--cluster-secret-file"]),
        ("192.168.2.7:5010", {"cluster_secret": SECRET}, ["--requirepass"]),
        ("192.168.2.7:5010", {"tls_cluster": True, "tls_port": 5010, **FILES}, []),
        ("192.168.2.7:5010", {"tls_port": 5020, "password": "x", **FILES}, ["secret-file"]),
        ("127.0.0.1:5010", {"cluster_secret": SECRET, "accept_unproven": True}, ["unproven"]),
    ],
)
def test_an_exposed_port_is_reported_with_the_flag_that_protects_it(
    monkeypatch: pytest.MonkeyPatch, address: str, given: dict[str, Any], said: list[str]
) -> None:
    def look_up(name: str, port: int, **_: object) -> list[object]:
        return [(socket.AF_INET, socket.SOCK_STREAM, 6, "", (name, port))]

    monkeypatch.setattr(socket, "getaddrinfo", look_up)
    lines = exposure(Settings("1", address, **given))
    assert len(lines) == len(said)
    assert all(word in line for word, line in zip(said, lines, strict=True))


@pytest.mark.parametrize(
    ("given", "kept_out"),
    [
        ({"protected": True}, ["192.168.2.8:4000", "[fe80::7]:4000"]),
        ({"protected": True, "password": "x"}, []),
        ({}, []),
    ],
)
def test_protected_mode_keeps_other_machines_out(given: Any, kept_out: list[str]) -> None:
    settings = Settings("1", "192.168.2.7:5010", **given)
    peers = ["192.168.2.8:4000", "[fe80::7]:4000", "127.0.0.1:4000", "[::1]:4000"]
    peers.append("192.168.2.7:4000")
    lets_in = settings.password is None
    refused = {peer: refuse_stranger(settings, lets_in, peer, settings.addr) for peer in peers}
    assert [peer for peer, error in refused.items() if error is not None] == kept_out
    for error in filter(None, refused.values()):
        assert error.wire().startswith("DENIED Redis is running in protected mode because ")


def test_protected_mode_tells_a_refused_client_why_and_closes_it(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    with running(tmp_path) as node, node.client() as inside:
        assert inside.ask("CONFIG SET protected-mode yes") == "OK"
        monkeypatch.setattr(protected_mode, "is_loopback", lambda host: False)
        with node.client() as other:
            assert other.ask("PING") == "PONG", "it comes from the node's own address"
        elsewhere = partial(socket.create_connection, source_address=("127.0.0.2", 0))
        monkeypatch.setattr(socket, "create_connection", elsewhere)
        with node.client() as other:
            assert other.reply().startswith("-DENIED Redis is running in protected mode")
            assert other.ended()
        assert inside.ask("ACL SETUSER default resetpass >secret") == "OK"
        with node.client() as other:
            assert other.ask("AUTH secret", "PING") == ["OK", "PONG"], "who knows it may come in"
        assert (
            inside.ask("ACL SETUSER default nopass", "CONFIG SET protected-mode no") == ["OK"] * 2
        )
        with node.client() as other:
            assert other.ask("PING") == "PONG"
