"""The addresses that a node listens on."""

import socket
from pathlib import Path

import pytest

from pyraft_fast._config.settings import Settings
from pyraft_fast._server.process.protected_mode import check_closed
from pyraft_fast.errors import StartError
from tests.unit.server.fake import running

ABSENT = "192.0.2.1"  # reserved for documentation


def test_clients_are_served_at_every_bound_address(tmp_path: Path) -> None:
    with running(tmp_path, bind=f"127.0.0.1 localhost 127.0.0.2 -{ABSENT}") as node:
        main, _, second = (one.getsockname() for one in node.engine._listeners)
        assert (main[0], second[0]) == ("127.0.0.1", "127.0.0.2")
        for where in (main, second):
            with socket.create_connection(where) as client:
                client.sendall(b"PING\r\n")
                assert client.recv(7) == b"+PONG\r\n"


def test_an_address_that_is_not_optional_must_exist(tmp_path: Path) -> None:
    refusal = pytest.raises(StartError, match=f"{ABSENT} is not an address of this host")
    with refusal, running(tmp_path, bind=f"127.0.0.1 {ABSENT}"):
        pass


def test_a_second_address_exposes_only_the_port_for_clients() -> None:
    settings = Settings("1", "127.0.0.1:5010", bind=f"127.0.0.1 {ABSENT}", insecure=True)
    (warning,) = check_closed(settings, lets_in=True)
    assert "port 5010" in warning
