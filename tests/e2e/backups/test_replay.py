"""`pyraft-fast replay` on real nodes' files shows what a changed program would do differently."""

import hashlib
import shutil
import socket
from collections.abc import Callable, Iterator
from contextlib import closing
from pathlib import Path

import pytest

from pyraft_fast._storage.disk import SECTOR_BYTES
from pyraft_fast.cli import main
from tests.e2e.cluster import LOOPBACK, Node, eventually
from tests.e2e.replayed_shop import FLAGS, PROGRAM, Shop, replay


@pytest.fixture(scope="module")
def shop(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Shop]:
    """The files of a node that ran the program and was killed after a snapshot."""
    folder = tmp_path_factory.mktemp("shop")
    path = folder / "program.py"
    path.write_text(PROGRAM)
    node = Node("1", folder / "n1", program=[str(path), "--every", "5"])
    try:
        node.start()
        eventually(lambda: node.info()["raft_role"] == "leader", what=node.text)
        with node.client() as client:
            for number in range(50):
                client.execute_command("price", f"tea{number}", 100 + number)
                client.execute_command("stamp", f"stamp{number}", 1000 if number % 2 else 0.05)
                client.execute_command("ship", f"order{number}", f"tea{number}")
                client.incr("count")
            eventually(lambda: client.dbsize() == 50 + 25 + 2, what="half of the stamps end")
            client.execute_command("price", "\x1b[2J\r\n", 1)
            client.execute_command("raft", "snapshot")
            with client.pipeline() as pipe:
                pipe.watch("count")
                pipe.multi()
                pipe.execute_command("price", "late", 7)
                assert pipe.execute()
        node.kill()
        yield Shop(node.folder, node.port)
    finally:
        node.cleanup()


def test_the_same_program_comes_to_the_same_data(shop: Shop) -> None:
    """Time, randomness and deadlines come from the log. No port is bound and no file changed."""
    before = contents(shop.folder)
    with closing(socket.create_server((LOOPBACK, shop.port))):
        done = shop.replay("--program", shop.program())
    assert (done.returncode, done.stderr) == (0, "")
    assert done.stdout.startswith("Nothing differs: entries 1 to ")
    assert "entries after" in done.stdout
    assert contents(shop.folder) == before


def contents(folder: Path) -> dict[str, tuple[int, str]]:
    return {
        path.name: (path.stat().st_mtime_ns, hashlib.sha256(path.read_bytes()).hexdigest())
        for path in folder.iterdir()
    }


def test_changed_data_are_named_with_the_command_that_wrote_them(shop: Shop) -> None:
    done = shop.replay("--program", shop.program("RATE = 100", "RATE = 120"))
    assert done.returncode == 1, done.stderr
    # The orders hold prices too, so indirect effects show up.
    assert done.stdout.startswith("51 keys would have a different value")
    assert "Code that changed since the log was written: price." in done.stdout
    assert "price wrote 50 of the keys last" in done.stdout
    assert "price tea0 100\n    key tea0: '100' -> '120'\n" in done.stdout
    assert "ship wrote 1 of the keys last" in done.stdout
    assert "key orders['order0']['seen']: '100' -> '120'\n" in done.stdout
    assert "\x1b" not in done.stdout


def test_both_programs_are_compared_command_by_command(shop: Shop) -> None:
    then = shop.program()
    same = shop.replay("--program", shop.program(), "--before", then)
    assert (same.returncode, same.stderr) == (0, "")
    done = shop.replay(
        "--program", shop.program("randint(1, 1000)", "randint(1, 10)"), "--before", then
    )
    assert done.returncode == 1, done.stderr
    assert " do something else" in done.stdout
    assert "answer: " in done.stdout
    assert "key " not in done.stdout, "the data are the same"
    # A difference after the snapshot is found too, even if the price is later overwritten.
    changed = shop.program("* RATE // 100", "* RATE // 100 + (words[1] == 'late')")
    done = shop.replay("--program", changed, "--before", then)
    assert "price: 1 of 52 do something else" in done.stdout
    assert "price late 7\n    answer: '7' -> '8'\n    key late: '7' -> '8'\n" in done.stdout


@pytest.mark.parametrize(
    ("old", "new"),
    [
        ("[node.now(), node.random.random()]", "[time.time(), node.random.random()]"),
        ("[node.now(), node.random.random()]", "[node.now(), random.random()]"),
        ("node.now() + float(words[2])", "time.time() + float(words[2])"),
        ('"by": "post"', '"by": list({"post", "van", "bike", "ship"})'),
    ],
)
def test_replay_notices_a_handler_that_breaks_the_rules(shop: Shop, old: str, new: str) -> None:
    done = shop.replay("--program", shop.program(old, new))
    assert done.returncode == 1, done.stderr


def test_a_handler_that_is_gone_or_raises_is_named(shop: Shop) -> None:
    gone = shop.program('("ship", ship, 2)', "")
    done = shop.replay("--program", gone)
    assert done.returncode == 1, done.stderr
    assert "has no handler 'ship' when it starts its node, and the log needs it 50" in done.stdout
    done = shop.replay("--program", gone, "--before", shop.program())
    assert "answer: 1 -> error: ERR this program has no handler 'ship'" in done.stdout
    done = shop.replay("--program", shop.program("str(int(words[2])", "str(int(words[3])"))
    assert "price (51)" in done.stdout


def test_an_earlier_version_runs_what_the_log_means(shop: Shop) -> None:
    """As on a node, version 2 is for new commands. The function for old ones must be correct."""
    stated = (
        "def price_1(node, words):\n    node.data[words[1]] = str(int(words[2]))\n"
        "    return node.data[words[1]]\n\n\n@raft.version(2, earlier={1: price_1})\ndef price("
    )
    doubled = PROGRAM.replace("RATE = 100", "RATE = 200")
    path = shop.folder.parent / "versions.py"
    path.write_text(doubled.replace("def price(", stated))
    done = shop.replay("--program", f"{path}{FLAGS}")
    assert done.returncode == 0
    assert "the new version of price" in done.stdout.partition("Not compared:")[2]
    path.write_text(path.read_text().replace("str(int(words[2]))\n", "words[1]\n"))
    assert shop.replay("--program", f"{path}{FLAGS}").returncode == 1


def test_replay_reports_files_that_it_cannot_compare(shop: Shop, tmp_path: Path) -> None:
    copy = tmp_path / "copy"
    shutil.copytree(shop.folder, copy)
    (log,) = copy.glob("*.wal")
    data = bytearray(log.read_bytes())
    # As if power had failed during one more write, of which only a later sector reached the disk.
    at = (len(data.rstrip(b"\0")) // SECTOR_BYTES + 2) * SECTOR_BYTES
    data[at : at + SECTOR_BYTES] = b"x" * SECTOR_BYTES
    log.write_bytes(data)
    both = ["--program", shop.program(), "--before", shop.program()]
    done = replay(str(copy), *both)
    assert done.returncode == 0, done.stderr
    assert "is incomplete from offset" in done.stdout
    done = replay(str(log), "--program", shop.program())
    assert (done.returncode, done.stdout) == (2, "")
    assert "there is no snapshot yet to compare with" in done.stderr


@pytest.mark.parametrize(
    ("text", "said"),
    [
        ("import nowhere", "No module named 'nowhere'"),
        ("print('my own words')", "ended with status 0 before it started a node"),
        ("print('my own words')", "my own words"),
        (PROGRAM, "--program 'my_node.py --every 5'"),
        (PROGRAM.replace("return len(orders)", "import os; os._exit(3)"), "status 3 while it ran"),
    ],
)
def test_a_program_that_does_not_get_there_says_why(shop: Shop, text: str, said: str) -> None:
    path = shop.folder.parent / "broken.py"
    path.write_text(text)
    done = shop.replay("--program", str(path) + (FLAGS if "_exit" in text else ""))
    assert (done.returncode, done.stdout) == (2, "")
    assert said in done.stderr


def test_wrong_flags_are_refused(shop: Shop, capsys: pytest.CaptureFixture[str]) -> None:
    folder = str(shop.folder)
    for words, said in (
        ([folder], "--program"),
        ([folder, "--program", "nowhere.py"], "is not a program"),
        ([folder, "--program", shop.program(), "-i", "7"], "no log of node 7, only of 1"),
        ([folder + "x", "--program", shop.program()], "is no file"),
    ):
        with pytest.raises(SystemExit) as ended:
            raise SystemExit(main(["replay", *words]))
        assert ended.value.code == 2
        assert said in capsys.readouterr().err


def test_a_node_that_runs_is_read_as_it_is(tmp_path: Path, nodes: Callable[..., Node]) -> None:
    node = nodes("1").start()
    eventually(lambda: node.info()["raft_role"] == "leader", what=node.text)
    with node.client() as client:
        for number in range(100):
            client.rpush("list", number)
            if number == 50:
                client.execute_command("raft", "snapshot")
        done = replay(str(node.folder), "--program", "-m pyraft_fast")
        assert (done.returncode, done.stderr) == (0, "")
        assert client.rpush("list", "more") == 101
