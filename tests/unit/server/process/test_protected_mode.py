"""Which starts and which clients a node refuses. tests/e2e/other_hosts has real networks."""

import socket
from collections.abc import Iterator
from functools import partial
from pathlib import Path
from typing import Any

import pytest

from pyraft_fast._config import address
from pyraft_fast._config.settings import Settings
from pyraft_fast._server.process import protected_mode
from pyraft_fast._server.process.protected_mode import check_closed, refuse_stranger
from pyraft_fast.errors import ConfigError
from tests.unit.server.fake import running

HERE, THERE, LOOPBACK = "192.0.2.1:5010", "192.0.2.2:5010", "127.0.0.1:5010"
SECRET = {"cluster_secret": "a secret that only nodes know"}
FILES = {"tls_cert_file": "a", "tls_key_file": "b", "tls_ca_cert_file": "c"}
TLS = {"tls_port": 5010, **FILES}
DENIED = "-DENIED Redis is running in protected mode"


@pytest.fixture
def hosts(monkeypatch: pytest.MonkeyPatch) -> None:
    others = {"192.0.2.1": False, "127.0.0.1": False, "192.0.2.2": True}
    monkeypatch.setattr(protected_mode, "is_other_host", others.get)


@pytest.mark.usefixtures("hosts")
@pytest.mark.parametrize(
    ("own", "given", "said"),
    [
        (HERE, {"ensemble": THERE}, "192.0.2.2:5010 is on another host"),
        (HERE, {"ensemble": THERE, "password": "x"}, "is on another host"),
        (LOOPBACK, {"ensemble": THERE}, "is on another host"),
        (LOOPBACK, {"ensemble": "127.0.0.1:5020", "password": "x"}, "join as a node"),
        (LOOPBACK, {"ensemble": "127.0.0.1:5020", "acl_file": "users"}, "join as a node"),
        (HERE, {"ensemble": "not-started-yet:5010"}, "is on another host"),
        (HERE, {"group_number": 1, "group_seeds": THERE}, "is on another host"),
        (LOOPBACK, {"ensemble": "127.0.0.1:5020", **TLS}, "certificate of any client"),
        (HERE, {"group_count": 2, **TLS}, "certificate of any client"),
        (LOOPBACK, {**TLS, **SECRET, "tls_port": 6380}, "port 5010 would serve all data"),
        (HERE, {**FILES, **SECRET, "tls_cluster": True}, "port 5010 would serve all data"),
    ],
)
def test_a_start_that_would_be_open_is_refused_unless_it_is_insecure(
    own: str, given: dict[str, Any], said: str
) -> None:
    with pytest.raises(ConfigError, match=f"{said}.*--insecure"):
        check_closed(Settings("1", own, **given), lets_in=False)
    check_closed(Settings("1", own, **given, insecure=True), lets_in=False)


def test_the_advice_for_the_usual_two_ports_of_redis_leads_to_a_start() -> None:
    with pytest.raises(ConfigError, match=r"--tls-port 6379.*another one for TLS.*--insecure"):
        Settings("1", "127.0.0.1:6379", tls_port=6380, **FILES)
    for advised in ({"tls_port": 6379}, {"tls_port": 6390, "insecure": True}):
        check_closed(Settings("1", "127.0.0.1:6379", **advised, **FILES), lets_in=False)


@pytest.mark.usefixtures("hosts")
@pytest.mark.parametrize(
    ("own", "given", "warnings"),
    [
        (HERE, {}, []),
        (HERE, TLS, []),
        (HERE, {"ensemble": "192.0.2.1:5020,127.0.0.1:5030"}, []),
        (HERE, {"ensemble": THERE, **SECRET, **TLS}, []),
        (LOOPBACK, {"ensemble": "mistyped:5010"}, []),
        (LOOPBACK, {"insecure": True}, []),
        (HERE, {"insecure": True}, ["--cluster-secret-file", "--requirepass-file"]),
        (HERE, {"insecure": True, "password": "x"}, []),
        (HERE, {"insecure": True, "password": "x", "ensemble": THERE}, ["--cluster-secret-file"]),
        (HERE, {"protected": False}, ["--requirepass-file"]),
        (HERE, {"insecure": True, "password": "x", **SECRET, **TLS}, ["without TLS"]),
        (HERE, {**FILES, "tls_port": 0}, []),
        (HERE, {"ensemble": THERE, "accept_unproven": True, **SECRET}, ["--accept-unproven"]),
    ],
)
def test_only_a_port_that_was_opened_on_purpose_gets_a_warning(
    own: str, given: dict[str, Any], warnings: list[str]
) -> None:
    lines = check_closed(Settings("1", own, **given), lets_in="password" not in given)
    assert all(word in line for word, line in zip(warnings, lines, strict=True))


@pytest.mark.parametrize(
    ("given", "is_kept_out"),
    [
        ({}, True),
        (TLS, True),
        ({"password": "x"}, False),
        ({"insecure": True}, False),
        ({"insecure": True, "protected": True}, True),
    ],
)
def test_protected_mode_keeps_other_hosts_out(given: Any, is_kept_out: bool) -> None:
    settings, lets_in = Settings("1", HERE, **given), "password" not in given
    for peer in (THERE, "[fe80::7]:4000"):
        assert bool(refuse_stranger(settings, lets_in, peer, HERE)) == is_kept_out
    for peer in ("127.0.0.1:4000", "[::1]:4000", "192.0.2.1:4000"):
        assert refuse_stranger(settings, lets_in, peer, HERE) is None


def test_a_certificate_that_would_go_unused_is_refused() -> None:
    with pytest.raises(ConfigError, match="add --tls-port 5010, or --tls-port 0"):
        check_closed(Settings("1", HERE, **FILES), lets_in=False)


@pytest.fixture
def elsewhere(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[tuple[Any, Any]]:
    """A client on a node's own host, and a function that connects one from another host."""
    with running(tmp_path) as node, node.client() as inside:
        monkeypatch.setattr(address, "is_loopback", lambda host: False)
        connect = partial(socket.create_connection, source_address=("127.0.0.2", 0))
        assert inside.ask("PING") == "PONG", "it comes from the node's own address"
        monkeypatch.setattr(socket, "create_connection", connect)
        yield inside, node.client


@pytest.mark.parametrize("sign", ["none", "file", "variable"])
def test_the_refusal_has_two_sentences_and_mentions_docker_only_in_a_container(
    sign: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(protected_mode, "DOCKER_MARK", tmp_path / "file")
    monkeypatch.delenv("container", raising=False)
    (tmp_path / sign).touch()
    if sign == "variable":
        monkeypatch.setenv("container", "podman")
    said = str(protected_mode.refuse_stranger(Settings("1", HERE), True, "192.0.2.2", "192.0.2.1"))
    assert len(said.split(". ")) == 2
    assert ("docker" in said) == (sign != "none")


def test_a_client_on_another_host_cannot_become_a_default_user_without_a_password(
    elsewhere: tuple[Any, Any],
) -> None:
    inside, connect = elsewhere
    with connect() as other:
        for command in ("GET a", "HELLO 3", "AUTH default x", "HELLO 3 AUTH default x"):
            assert other.ask(command).startswith(DENIED), command
        assert other.ask("RESET") == "RESET"
        assert inside.ask("ACL SETUSER default nopass") == "OK"
        assert other.ask("GET a").startswith(DENIED)

        assert inside.ask("CONFIG SET protected-mode no") == "OK"
        with connect() as later:
            assert later.ask("PING") == "PONG"


def test_a_client_on_another_host_logs_in_with_a_user_or_a_password(
    elsewhere: tuple[Any, Any],
) -> None:
    inside, connect = elsewhere
    assert inside.ask("ACL SETUSER shop on >word +@all") == "OK"
    with connect() as other:
        assert other.ask("AUTH shop word", "PING") == ["OK", "PONG"]
        assert other.ask("AUTH default x").startswith(DENIED)
        assert inside.ask("ACL SETUSER default resetpass >secret") == "OK"
        assert other.ask("AUTH secret", "ACL WHOAMI") == ["OK", "default"]
