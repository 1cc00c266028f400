"""A node serves the clients of its Unix socket as those of its own host."""

import socket
import stat
import tempfile
from collections.abc import Iterator
from contextlib import closing, nullcontext
from pathlib import Path

import pytest

from pyraft_fast._config.address import Address
from pyraft_fast._config.settings import Settings
from pyraft_fast._native._resp import encode_command
from pyraft_fast._server.process.check import report
from pyraft_fast._server.process.startup import make_folder
from pyraft_fast._server.process.unix_socket import listen_at
from pyraft_fast.client._server_connection import ServerConnection
from pyraft_fast.errors import ConfigError, StartError
from tests.unit.server.fake import running


@pytest.fixture
def path() -> Iterator[Path]:
    with tempfile.TemporaryDirectory() as folder:  # `tmp_path` may be too long for a socket
        yield Path(folder, "node.sock")


def ask(path: Path, *words: str) -> str:
    with closing(ServerConnection(Address(str(path), 0), 60)) as connection:
        connection.send(encode_command(words))
        return str(connection.receive(1)[0])


def test_a_client_passes_protected_mode_and_is_listed_as_in_redis(
    tmp_path: Path, path: Path
) -> None:
    with running(tmp_path, unix_socket=path, unix_socket_mode="0660"):
        assert stat.S_IMODE(path.stat().st_mode) == 0o660
        listed = ask(path, "CLIENT", "INFO").split()
        assert {f"addr={path}:0", f"laddr={path}:0", "flags=U"} <= set(listed)
    assert not path.exists()


def test_a_client_still_needs_the_password(tmp_path: Path, path: Path) -> None:
    with running(tmp_path, unix_socket=path, password="sesame"):
        assert "NOAUTH" in ask(path, "GET", "k")


def test_only_a_file_that_a_dead_server_has_left_is_replaced(tmp_path: Path, path: Path) -> None:
    path.write_text("data")
    with pytest.raises(StartError, match="no socket"), running(tmp_path, unix_socket=path):
        pass
    path.unlink()
    with socket.socket(socket.AF_UNIX) as other:
        other.bind(str(path))
        other.listen()
        with pytest.raises(StartError, match="another server"), running(tmp_path, unix_socket=path):
            pass
    assert path.exists()
    with running(tmp_path, unix_socket=path):
        assert ask(path, "PING") == "PONG"


def test_port_0_leaves_only_the_socket(tmp_path: Path, path: Path) -> None:
    with running(tmp_path, unix_socket=path, is_unix_only=True) as node:
        assert ask(path, "PING") == "PONG"
        with pytest.raises(ConnectionRefusedError):
            node.client()


@pytest.mark.parametrize(
    ("name", "said"),
    [
        ("run/s", "the folder .*/run does not exist"),
        ("data/node/run/s", "the folder .*/run does not exist"),
        ("file", "another file has that name"),
        ("s" * 108, "the path has more than"),
        ("s", ""),
        ("data/s", ""),
        ("data/node/s", ""),
    ],
)
def test_the_check_refuses_the_same_sockets_as_a_start(path: Path, name: str, said: str) -> None:
    (path.parent / "file").touch()
    folder, path = path.parent / "data" / "node", path.parent / name
    settings = Settings("1", "127.0.0.1:5010", folder=str(folder), unix_socket=str(path))
    with pytest.raises(ConfigError, match=said) if said else nullcontext():
        report(settings, [], None, None)
    make_folder(settings.folder)
    with pytest.raises(StartError) if said else nullcontext(), listen_at(str(path), 0, 1):
        report(settings, [], None, None)  # beside the running node
