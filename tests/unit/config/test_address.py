"""Addresses and member lists as people type them."""

import socket
from pathlib import Path
from typing import Any

import pytest

from pyraft_fast._config import address
from pyraft_fast._config.address import (
    Address,
    check_nid,
    listed_members,
    other_members,
    own_host,
    parse_address,
    parse_ensemble,
)
from pyraft_fast.errors import ConfigError


@pytest.mark.parametrize(
    ("text", "host", "port"),
    [
        ("127.0.0.1:5010", "127.0.0.1", 5010),
        (" db-0.raft.svc:5010 ", "db-0.raft.svc", 5010),
        ("[::1]:5010", "::1", 5010),
        ("0.0.0.0:1", "0.0.0.0", 1),
    ],
)
def test_address_is_read_and_shown_alike(text: str, host: str, port: int) -> None:
    address = parse_address(text)
    assert address == Address(host, port)
    assert parse_address(str(address)) == address
    assert address.peer == Address(host, port + 1)


def test_port_alone_stands_for_this_machine() -> None:
    assert parse_address(":5010") == Address(own_host(), 5010)
    assert parse_address(":5010", default_host="0.0.0.0") == Address("0.0.0.0", 5010)


ROUTES = """Iface\tDestination\tGateway\tFlags\tRefCnt\tUse\tMetric\tMask\tMTU\tWindow\tIRTT
lan\t0002A8C0\t00000000\t0001\t0\t0\t0\t00FFFFFF\t0\t0\t0
"""
DEFAULT_ROUTE = "{}\t00000000\t0102A8C0\t0003\t0\t0\t{}\t00000000\t0\t0\t0\n"


@pytest.mark.parametrize(
    ("name_means", "interfaces", "defaults", "expected"),
    [
        ("192.168.2.7", {"lan": "192.168.2.9", "second": "192.168.2.7"}, {"lan": 0}, "192.168.2.7"),
        ("192.168.3.7", {"lan": "192.168.2.9"}, {"lan": 0}, "192.168.2.9"),  # on another network
        ("127.0.1.1", {"lan": "192.168.2.9"}, {}, "192.168.2.9"),
        ("127.0.1.1", {"lan": "192.168.2.9", "bridge": "172.17.0.1"}, {"lan": 0}, "192.168.2.9"),
        (
            "127.0.1.1",
            {"lan": "10.0.0.9", "wifi": "10.1.0.9"},
            {"wifi": 600, "lan": 100},
            "10.0.0.9",
        ),
        ("127.0.1.1", {"lan": "192.168.2.9", "bridge": "172.17.0.1"}, {}, "127.0.1.1"),
        ("127.0.1.1", {}, {}, "127.0.1.1"),
        (None, {"lan": "192.168.2.9"}, {}, "192.168.2.9"),
        (None, {}, {}, "box"),
    ],
)
def test_own_host_is_one_that_others_reach(
    monkeypatch: pytest.MonkeyPatch,
    tmp_path: Path,
    name_means: str | None,
    interfaces: dict[str, str],
    defaults: dict[str, int],
    expected: str,
) -> None:
    """Debian gives the machine's own name the address 127.0.1.1."""

    def look_up(name: str) -> str:
        if name != "box" or name_means is None:
            raise socket.gaierror
        return name_means

    def ask(_: int, request: int, name: bytes) -> bytes:
        known = {"lo": "127.0.0.1", **interfaces}
        host = known.get(name.rstrip(b"\0").decode())
        if host is None or request != address.ASK_ADDRESS:
            raise OSError
        return bytes(20) + socket.inet_aton(host) + bytes(232)

    routes = tmp_path / "route"
    ways = "".join(DEFAULT_ROUTE.format(*default) for default in defaults.items())
    routes.write_text(ROUTES + ways)
    monkeypatch.setattr(address, "ROUTES", str(routes))
    monkeypatch.setattr(socket, "gethostname", lambda: "box")
    monkeypatch.setattr(socket, "gethostbyname", look_up)
    names = ["lo", "down", *interfaces]
    monkeypatch.setattr(socket, "if_nameindex", lambda: list(enumerate(names, 1)))
    monkeypatch.setattr(address.fcntl, "ioctl", ask)
    monkeypatch.setattr(address, "_is_local", lambda host: host in interfaces.values())
    assert own_host() == expected


@pytest.mark.parametrize(
    "text", ["", "5010", "host", "host:", "host:x", "host:0", "host:65535", "::1:5010", "h:\u0661"]
)
def test_bad_address_is_named(text: str) -> None:
    with pytest.raises(ConfigError, match=r"address|port"):
        parse_address(text)


def test_ensemble_takes_ids_names_and_plain_addresses() -> None:
    ensemble = parse_ensemble("n2/10.0.0.2:5020,db.local:5030,[::1]:5040")
    assert ensemble == {
        "n2": "10.0.0.2:5020",
        "__TEMP_db.local:5030__": "db.local:5030",
        "__TEMP_[::1]:5040__": "[::1]:5040",
    }
    assert listed_members(ensemble) == [
        ("n2", "10.0.0.2:5020"),
        ("", "db.local:5030"),
        ("", "[::1]:5040"),
    ]


def test_no_ensemble_is_an_empty_one_but_an_empty_text_is_refused() -> None:
    assert parse_ensemble(None) == {}
    for text in ("", ",", "a/1.2.3.4:5,a/1.2.3.4:6", "b ad/1.2.3.4:5"):
        with pytest.raises(ConfigError):
            parse_ensemble(text)


def test_the_other_members_exclude_the_node_itself() -> None:
    given = {"1": "h:5010", "2": "h:5020", "__TEMP_h:5030__": "h:5030", "4": "h:5010"}
    assert other_members(given, "1", "h:5010") == {"2": "h:5020", "__TEMP_h:5030__": "h:5030"}
    assert other_members(None, "1", "h:5010") == {}


@pytest.mark.parametrize(
    "given", [["h:5020"], "2/h:5020", {2: "h:5020"}, {"2": 5020}, {"2": "h"}, {"a b": "h:5020"}]
)
def test_a_malformed_member_list_is_named(given: Any) -> None:
    with pytest.raises(ConfigError, match=r"5020|address 'h'|node id"):
        other_members(given, "1", "h:5010")


def test_ids_and_addresses_are_texts() -> None:
    with pytest.raises(ConfigError, match="node id 1 must be a str"):
        check_nid(1)  # type: ignore[arg-type]
    with pytest.raises(ConfigError, match="address 5010 must be a str"):
        parse_address(5010)  # type: ignore[arg-type]


def test_node_id_bounds() -> None:
    assert check_nid("127.0.0.1:5010") == "127.0.0.1:5010"
    for nid in ("", "a b", "a/b", "a,b", "a\n", "x" * 129):
        with pytest.raises(ConfigError):
            check_nid(nid)


@pytest.mark.parametrize(
    "typed",
    [
        "1/a:5,[::1]:6379,", " 1/a:5 [::1]:6379\r\n", "1/a:5; [::1]:6379", '"1/a:5,,[::1]:6379"',
        "1=http://a:5,redis://[::1]", "1/redis://a:5/0,rediss://[::1]:6379?ssl_ca_certs=/ca.crt",
        "1/redis://:se, s@me/@a:5,valkey://user:sesame@[::1]:6379/", "1/a:5,1/a:5,[::1]:6379",
    ],
)  # fmt: skip
def test_member_lists_are_read_as_people_type_them(typed: str) -> None:
    assert listed_members(parse_ensemble(typed)) == [("1", "a:5"), ("", "[::1]:6379")]


@pytest.mark.parametrize(
    "typed",
    ["redis://:sesame", "redis://:sesame@a:x", "user:sesame@a:5", "ftp://:sesame@a:5", "sesame@a"],
)
def test_no_error_shows_a_password(typed: str) -> None:
    for read in (parse_ensemble, address.read_address, address.parse_binds, parse_address):
        with pytest.raises(ConfigError) as refused:
            read(typed)
        assert "sesame" not in str(refused.value)


@pytest.mark.parametrize(
    ("typed", "advertised", "hosts", "main"),
    [
        ("127.0.0.1 -::1", "127.0.0.1", "127.0.0.1 -::1", "127.0.0.1"),
        ("* 127.0.0.1 -::*", "10.0.0.1", "0.0.0.0 -::", "0.0.0.0"),
        ("0.0.0.0, [::]", "fd00::1", "0.0.0.0 ::", "::"),
        ("localhost,10.0.0.1,", "node-1", "localhost 10.0.0.1", "10.0.0.1"),
        ("10.0.0.1 0:0::1 ::1", "localhost", "10.0.0.1 ::1", "::1"),
    ],
)
def test_other_nodes_arrive_at_the_bound_address_that_fits_the_advertised_one(
    typed: str, advertised: str, hosts: str, main: str
) -> None:
    binds = address.parse_binds(typed)
    assert (binds, address.main_host(binds, advertised)) == (hosts.split(), main)
