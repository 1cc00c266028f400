"""Tools take the address, the login and the folder from a node's variables."""

import argparse
from collections.abc import Callable
from pathlib import Path

import pytest

from pyraft_fast import cli
from pyraft_fast._config.address import read_address
from pyraft_fast._config.files.described import default_to_node
from pyraft_fast._tools.data.connection_flags import default_address, with_login

Describe = Callable[..., None]
NO_FLAGS = argparse.Namespace(user="default", password_file=None)


@pytest.fixture
def describe(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Describe:
    """Set variables, whose names lack their prefix."""
    monkeypatch.chdir(tmp_path)
    monkeypatch.delenv("REDISCLI_AUTH", raising=False)

    def put(**variables: object) -> None:
        for name, value in variables.items():
            monkeypatch.setenv(f"PYRAFT_FAST_{name}", str(value))

    return put


@pytest.mark.parametrize(
    ("variables", "address"),
    [
        ({"DIR": "n1"}, "127.0.0.1:5010,127.0.0.1:5020,127.0.0.1:5030"),
        ({"ADDRESS": "node-1:7000"}, "node-1:7000"),
        ({"ADDRESS": "node-1:7000", "BIND": "0.0.0.0"}, "127.0.0.1:7000"),
        ({"ADDRESS": "node-1:7000", "BIND": "0.0.0.0", "TLS_PORT": 7000}, "node-1:7000"),
        ({"PORT": 7000}, "127.0.0.1:7000"),
        ({"CONFIG": "node.conf"}, "127.0.0.2:6379"),
        ({"CONFIG": "node.conf", "PORT": 7000}, "127.0.0.2:7000"),
    ],
)
def test_the_default_address_is_the_nodes(
    describe: Describe, variables: dict[str, object], address: str
) -> None:
    Path("node.conf").write_text("bind 127.0.0.2")
    describe(**variables)
    assert default_address() == address


def test_only_the_node_and_its_members_get_its_password(describe: Describe) -> None:
    describe(ADDRESS="127.0.0.1:7000", MEMBERS="2/node-2:7000", REQUIREPASS="old\nalso new")
    for members in ("127.0.0.1:7000", "localhost:7000,node-2:7000"):
        assert with_login(members, NO_FLAGS).password == "old"
    for members in ("127.0.0.1:7010", "other:7000", "node-2:7000,other:7000"):
        assert with_login(members, NO_FLAGS).password is None
    assert with_login("redis://ann@node-2:7000", NO_FLAGS).password is None


def test_a_tools_own_password_comes_first(
    describe: Describe, monkeypatch: pytest.MonkeyPatch
) -> None:
    describe(REQUIREPASS_FILE="missing")
    monkeypatch.setenv("REDISCLI_AUTH", "own")
    assert with_login("127.0.0.1:7000", NO_FLAGS).password == "own"


def test_a_wrong_variable_stops_only_a_tool_that_needs_the_variables(
    describe: Describe, capsys: pytest.CaptureFixture[str]
) -> None:
    describe(DIR='"n1"')
    assert with_login("127.0.0.1:7000", NO_FLAGS).password is None
    default_to_node(argparse.Namespace(folder="n1", nid="1"))
    assert cli.main(["recover"]) == 2
    assert "PYRAFT_FAST_DIR: the value still has its quotes" in capsys.readouterr().err


def test_an_error_says_where_a_value_came_from(
    describe: Describe, capsys: pytest.CaptureFixture[str]
) -> None:
    Path("n1").mkdir()
    Path("node.conf").write_text("dir n1")
    describe(ADDRESS=read_address("127.0.0.1:0"), CONFIG="node.conf")
    assert cli.main(["status"]) == 1
    assert capsys.readouterr().err.endswith("(the address comes from PYRAFT_FAST_ADDRESS)\n")
    assert cli.main(["recover"]) == 1
    said = capsys.readouterr().err
    assert "n1 holds no log" in said
    assert said.endswith("(--dir comes from node.conf, which PYRAFT_FAST_CONFIG names)\n")
