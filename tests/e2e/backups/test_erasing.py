"""The manual's recipe removes a deleted item from all files of a cluster that keeps serving."""

import os
import re
import subprocess
import sys
from functools import partial
from pathlib import Path

import pytest

from pyraft_fast import Machine, raft, read, write
from pyraft_fast.client import Client
from tests.e2e.cluster import ROOT, Cluster, eventually, with_ports
from tests.e2e.command_line import PROGRAM, Dev, command
from tests.support.manual import blocks


class People(Machine):
    emails: dict[int, str]

    @write
    def add(self, id: int, email: str) -> str:
        self.emails[id] = email
        return email  # so that a stored answer has it too

    @write
    def remove(self, id: int) -> None:
        del self.emails[id]

    @read
    def everyone(self) -> list[str]:
        return [*self.emails.values()]


@pytest.mark.long
def test_the_recipe_leaves_no_trace_of_a_person(tmp_path: Path) -> None:
    cluster = Cluster(tmp_path, 3, ["-m", __name__])
    ports = dict(zip(("5010", "5020", "5030"), (node.port for node in cluster.nodes), strict=True))
    *_, purge, replace_backups = blocks("backup.md", "sh")
    *_, session = blocks("backup.md", "console")
    check, shown = session.removeprefix("$ ").split("\n", 1)
    search = check.removesuffix(" | wc -l")
    path = os.path.dirname(sys.executable) + os.pathsep + os.environ["PATH"]

    def run(lines: str) -> str:
        return subprocess.check_output(
            ["bash", "-ec", with_ports(lines, ports)],
            cwd=tmp_path,
            text=True,
            env={**os.environ, "PATH": path, "PYTHONPATH": str(ROOT)},
        )

    save_all = (
        "for port in 5010 5020 5030; do redis-cli -p $port get x; redis-cli -p $port save; done"
    )
    try:
        cluster.start()
        with Client(cluster.nodes[0].addr) as client:
            client[People].add(2, "bob@example.org")
            client[People].add(1, "ann@example.org")
            run(f"{save_all}; mkdir backups; pyraft-fast backup 127.0.0.1:5010 backups/old.backup")
        with Client(cluster.nodes[0].addr) as client:  # closing a client drops its stored answers
            client[People].remove(1)
        places = {(Path(file).parent.name, Path(file).suffix) for file in run(search).split()}
        assert places == {
            *((node, kind) for node in ("n1", "n2", "n3") for kind in (".wal", ".dat")),
            ("backups", ".backup"),
        }

        run(f"{purge.strip()} --yes")
        run(replace_backups)
        assert run(check) == shown

        assert "clean.backup" in run(search.replace("ann@", "bob@"))
        for node in cluster.nodes:
            node.kill()
        cluster.start()
        with Client(cluster.nodes[0].addr) as client:
            assert client[People].everyone() == ["bob@example.org"]
    finally:
        cluster.cleanup()


def test_versions_names_a_removed_field_until_it_is_dropped(tmp_path: Path) -> None:
    with_phone = PROGRAM.replace("is_paid: bool = False", 'phone: str = ""')
    with_phone = with_phone.replace("Order(item)", 'Order(item, "555-0100")')
    removed = PROGRAM.replace("is_paid: bool = False", "")
    dropped = removed.replace("(Machine)", '(Machine, drops=["orders[].phone"])')
    with Dev(tmp_path, "--nodes", "1", "orders.py", program=with_phone) as dev:
        dev.pages()
        address = f"127.0.0.1:{dev.ports[0]}"
        with Client(address) as client:
            client.command("orders.add", "pen")

        def is_named(expected: bool) -> bool:
            status, text = command("versions", address)
            return status == 0 and ("may still have data: orders[].phone" in text) == expected

        for program, has_phone in (removed, True), (dropped, False):
            (tmp_path / "orders.py").write_text(program)
            eventually(partial(is_named, has_phone), what=dev.text)
            backup = tmp_path / f"{has_phone}.backup"
            assert command("backup", address, backup)[0] == 0
            assert (b"555-0100" in backup.read_bytes()) == has_phone

        (snapshot,) = re.findall(r"snapshot from before is (\S+)", dev.text())
        assert b"555-0100" in Path(snapshot).read_bytes()


if __name__ == "__main__":
    raise SystemExit(raft.make_default_node(machines=[People]).run())
