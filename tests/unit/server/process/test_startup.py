"""What a node clears away before it starts."""

import socket
from pathlib import Path

import pytest

from pyraft_fast._config.settings import Settings
from pyraft_fast._server.process.startup import clean_folder, config_warnings, listen
from pyraft_fast.errors import StartError


def test_half_written_snapshots_go_and_nothing_else(tmp_path: Path) -> None:
    keep = ["raft_1_0000000001.log", "raft_1_1700_5.dat", "raft_2_1700_5.dat.tmp", "mine.dat.tmp"]
    for name in [*keep, "raft_1_1700_6.dat.tmp", "raft_1_1701_7.dat.tmp"]:
        (tmp_path / name).touch()
    clean_folder(str(tmp_path), "1")
    assert sorted(path.name for path in tmp_path.iterdir()) == sorted(keep)


def test_a_folder_that_cannot_be_read_is_named(tmp_path: Path) -> None:
    with pytest.raises(StartError, match="gone"):
        clean_folder(str(tmp_path / "gone"), "1")


def test_a_name_of_both_families_is_listened_on_where_clients_ask_first(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    """`localhost` is such a name, and `redis-cli -p PORT` connects only to 127.0.0.1."""
    one = (socket.AF_INET, socket.SOCK_STREAM, 6, "", ("127.0.0.1", 0))
    other = (socket.AF_INET6, socket.SOCK_STREAM, 6, "", ("::1", 0, 0, 0))
    for found in ([one, other], [other, one], [one]):
        monkeypatch.setattr(socket, "getaddrinfo", lambda *_, found=found, **__: found)
        with listen("localhost", 0, 1, "for clients") as listener:
            assert listener.getsockname()[0] == "127.0.0.1"


@pytest.mark.parametrize(
    ("host", "listed", "said"),
    [
        ("127.0.0.1", "127.0.0.1", ""),
        ("127.0.0.1", "db2", ""),  # the name could resolve to anything
        ("192.168.2.7", "192.168.2.8", ""),
        ("localhost", "localhost", ""),
        ("127.0.0.1", "192.168.2.8", "means their own host"),
        ("0.0.0.0", "192.168.2.8", "--bind 0.0.0.0 to listen everywhere"),
        ("box", "db2", "box resolves to a loopback address"),
        ("db1", "db2", ""),
    ],
)
def test_an_address_that_others_cannot_reach_is_doubted(
    monkeypatch: pytest.MonkeyPatch, tmp_path: Path, host: str, listed: str, said: str
) -> None:
    def look_up(name: str, port: int, **_: object) -> list[object]:
        place = {"box": "127.0.1.1", "db1": "192.168.2.7", "localhost": "127.0.0.1"}.get(name, name)
        return [(socket.AF_INET, socket.SOCK_STREAM, 6, "", (place, port))]

    monkeypatch.setattr(socket, "getaddrinfo", look_up)
    settings = Settings("1", f"{host}:5010", {"2": f"{listed}:5020"}, folder=str(tmp_path))
    lines = config_warnings(settings)
    assert len(lines) == bool(said)
    assert said in "".join(lines)


@pytest.mark.parametrize("release", ["7", "releases/7"])
def test_a_new_node_refuses_a_folder_in_a_release(
    monkeypatch: pytest.MonkeyPatch, tmp_path: Path, release: str
) -> None:
    def check(folder: str) -> None:
        config_warnings(Settings("1", "127.0.0.1:5010", folder=str(tmp_path / folder)))

    (tmp_path / release / "data").mkdir(parents=True)
    (tmp_path / "current").symlink_to(release)
    (tmp_path / release / "shared").symlink_to(tmp_path)
    check("current/data")  # no program runs from there, so the link may lead to a disk

    monkeypatch.syspath_prepend(tmp_path / "current")
    check("current/shared/data")
    for folder in ("current", "current/data", f"{release}/missing"):
        with pytest.raises(StartError, match="the next release would start without the data"):
            check(folder)
    (tmp_path / release / "data" / "raft_1_0000000001.wal").touch()
    check("current/data")
