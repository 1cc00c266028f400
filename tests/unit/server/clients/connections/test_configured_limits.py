"""What a configuration file restricts on a running node: users, names of commands, and buffers."""

import contextlib
import ssl
from collections.abc import Iterator
from pathlib import Path

import pytest

from pyraft_fast._config.settings import Settings
from pyraft_fast._config.syntax import read_directives
from pyraft_fast._security.certificates import ClientContexts
from pyraft_fast.errors import ConfigError
from tests.support.certificates import Authority
from tests.unit.server.fake import Client, FakeNode, eventually, running, service

SHOP = "user shop on >pw ~shop:* +@all"
SET = "EVAL \"return redis.call('set', ARGV[1], 1)\" 0"
FLUSH = "EVAL \"return redis.call('flushall')\" 0"


@contextlib.contextmanager
def configured(folder: Path, text: str, **settings: object) -> Iterator[tuple[FakeNode, Client]]:
    (folder / "node.conf").write_text(text)
    lines = read_directives(str(folder / "node.conf"))
    with running(folder, restrictions=lines, **settings) as node, node.client() as client:
        yield node, client


def test_users_of_a_file_are_enforced_in_scripts_too(tmp_path: Path) -> None:
    with configured(tmp_path, f"user default off\n{SHOP}") as (node, client):
        assert client.ask("GET a").startswith("-NOAUTH")
        assert client.ask("AUTH shop pw", "SET shop:1 1", f"{SET} shop:2") == ["OK"] * 3
        assert client.ask("SET a 1").startswith("-NOPERM")
        assert "No permissions to access a key" in client.ask(f"{SET} a")
        done = client.ask("MULTI", f"{SET} shop:3", f"{SET} a", "EXEC")[-1]
        assert done[0] == "OK" and "No permissions to access a key" in done[1]
        for name in ("shop", "default", '"shop\\n~*\\n+@all"'):
            assert client.ask(f"RAFT.AS {name} {SET} a").startswith("-NOPERM")
        assert b"~shop:*" in b"".join(node.log.records), "other nodes have no such file"


def test_the_file_wins_over_the_cluster_and_can_be_loaded_again(tmp_path: Path) -> None:
    file = tmp_path / "users.acl"
    file.write_text("user default on nopass sanitize-payload ~* &* alldbs +@all\n")
    with configured(tmp_path, "", acl_file=file) as (node, admin), node.client() as shop:
        assert (
            admin.ask("ACL SETUSER shop on >old ~* +@all", "ACL SETUSER default -keys")
            == ["OK"] * 2
        )
        file.write_bytes(f"# ours\r\n{SHOP} (~log:* +get)\r\n".encode("utf-8-sig"))
        assert admin.ask("ACL LOAD", "ACL SAVE") == ["OK", "OK"]
        assert shop.ask("AUTH shop old").startswith("-WRONGPASS")
        assert shop.ask("AUTH shop pw", "GET log:1") == ["OK", None]
        for command in ("ACL SETUSER shop ~*", "ACL DELUSER shop"):
            assert "defined in this node's configuration" in admin.ask(command)
        file.write_text("user shop on >new\nuser other sesame")
        assert "line 2: rule 1 is wrong: Syntax error; no user" in admin.ask("ACL LOAD")
        file.write_text("user shop on >sésame", "latin-1")
        assert "is not UTF-8 text (line 1); save the file as UTF-8" in admin.ask("ACL LOAD")
        assert shop.ask("AUTH shop pw") == "OK"
        file.write_text("")
        assert admin.ask("ACL LOAD") == shop.ask("AUTH shop old") == "OK"


def test_a_renamed_command_has_only_its_new_name(tmp_path: Path) -> None:
    text = 'rename-command FLUSHALL ""\nrename-command INCR up\nrename-command SLAVEOF ""'
    with configured(tmp_path, text) as (_, client):
        assert client.ask("UP a", "MULTI", "up a", "EXEC") == [1, "OK", "QUEUED", [2]]
        assert client.ask("Incr a") == "-ERR unknown command 'Incr', with args beginning with: 'a' "
        for command in ("flushall", f"RAFT.ONCE s 1 {2**50} FLUSHALL", f"RAFT.AS default {FLUSH}"):
            assert client.ask(command).startswith("-ERR unknown command"), command
        assert "no permissions to run the 'flushall' command" in client.ask(FLUSH)
        assert (
            "no permissions to run the 'flushall' command"
            in client.ask("MULTI", FLUSH, "EXEC")[-1][0]
        )
        assert client.ask(f"{SET} b", "DBSIZE") == ["OK", 2]


@pytest.mark.parametrize(
    ("text", "reason"),
    [
        ('rename-command FLUSHAL ""', "no such command"),
        ("rename-command GET set", "the new name is taken"),
        ("rename-command GET", "takes a command and its new name"),
        (f"{SHOP}\nuser shop off", "line 2: an earlier line defines this user"),
        ("user shop (+get", "not closed"),
    ],
)
def test_a_wrong_restriction_stops_the_start(tmp_path: Path, text: str, reason: str) -> None:
    with pytest.raises(ConfigError, match=reason), configured(tmp_path, text):
        pass


@pytest.mark.parametrize("limit", ["normal 2mb 0 0", "normal 0 2mb 0"])
def test_a_client_with_too_much_unread_output_is_closed(tmp_path: Path, limit: str) -> None:
    with configured(tmp_path, "") as (node, admin), node.client() as slow:
        admin.ask("SETRANGE big 30000000 x", "CONFIG SET client-output-buffer-limit 'pubsub 9 0 0'")
        assert admin.ask(f"CONFIG SET client-output-buffer-limit '{limit}'") == "OK"
        assert admin.ask("CONFIG GET client-output-buffer-limit")[1].endswith("pubsub 9 0 0")
        slow.ask("PING")
        slow.send("GET big")
        eventually(lambda: len(service(node).front.clients) == 1)


@pytest.mark.parametrize(
    ("setting", "reason"),
    [("bulk_bytes_max", "invalid bulk length"), ("input_bytes_max", "too big command")],
)
def test_a_command_past_the_limit_is_refused(tmp_path: Path, setting: str, reason: str) -> None:
    with configured(tmp_path, "", **{setting: "1mb"}) as (_, client):
        answer = client.ask("*2\r\n$4\r\nECHO\r\n$1048577")
        assert reason in answer and "1,048,576" in answer


@pytest.mark.parametrize("size", [64 * 2**20, 64 * 2**20 + 1])
def test_a_client_can_finish_a_huge_command_and_read_the_error(tmp_path: Path, size: int) -> None:
    with configured(tmp_path, "") as (node, admin), node.client() as client:
        answer = client.ask(f"*3\r\n$3\r\nSET\r\n$1\r\nk\r\n${size}\r\n{'x' * size}")
        assert "and 67,108,864 bytes" in answer
        eventually(lambda: len(service(node).front.clients) == 1)
        assert admin.ask("EXISTS k") == 0


def test_tls_offers_only_the_versions_and_ciphers_that_are_named(tmp_path: Path) -> None:
    certificate, key = Authority(tmp_path).sign("node")

    def context(**given: str) -> ssl.SSLContext:
        files = {"tls_cert_file": certificate, "tls_key_file": key}
        return ClientContexts(Settings("1", "127.0.0.1:1", **files, **given)).for_mode("yes")

    assert context(tls_protocols="TLSv1.3").minimum_version == ssl.TLSVersion.TLSv1_3
    ciphers = context(tls_ciphers="ECDHE+CHACHA20").get_ciphers()
    assert all("CHACHA20" in one["name"] for one in ciphers if one["protocol"] != "TLSv1.3")
    with pytest.raises(ConfigError, match="names no cipher"):
        context(tls_ciphers="nonsense")


def test_a_refused_raft_link_does_not_lift_the_output_limit(tmp_path: Path) -> None:
    with configured(tmp_path, "") as (node, admin), node.client() as slow:
        admin.ask("SETRANGE big 30000000 x")
        assert admin.ask("CONFIG SET client-output-buffer-limit 'normal 2mb 0 0'") == "OK"
        assert slow.ask("RAFT.LINK HELLO x").startswith("-TRYAGAIN")
        slow.send("GET big")
        eventually(lambda: len(service(node).front.clients) == 1)
