"""Patroni runs two PostgreSQL servers on three nodes, with the configuration in the examples."""

import contextlib
import json
import os
import shutil
import signal
import subprocess
import sys
import sysconfig
import tempfile
import urllib.request
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import psycopg2
import pytest
import yaml

from tests.e2e.cluster import ROOT, children_of, eventually, free_port
from tests.e2e.zookeeper.ensembles import ensemble, kazoo

BINARIES = sorted(Path("/usr/lib/postgresql").glob("*/bin/initdb"))
USER = "postgres" if os.geteuid() == 0 else None  # PostgreSQL does not run as root
PATIENCE_SECONDS = 180
pytestmark = [
    pytest.mark.process,
    pytest.mark.long,
    pytest.mark.timeout(900),
    pytest.mark.skipif(not BINARIES, reason="needs Debian's postgresql"),
]


def interpreter(env: dict[str, str]) -> str:
    """A Python that USER may run. Ours may be in root's home folder."""
    for python in (sys.executable, "/usr/bin/python3"):
        command = [python, "-c", "import kazoo, patroni, psycopg2"]
        with contextlib.suppress(OSError):
            if subprocess.run(command, env=env, user=USER, capture_output=True).returncode == 0:
                return python
    pytest.skip(f"user {USER} cannot run Patroni from this environment")


class Patroni:
    def __init__(self, name: str, folder: Path) -> None:
        self.port, self._api, self._output = free_port(), free_port(), folder / f"{name}.out"
        env = {
            "PATH": f"{BINARIES[-1].parent}:/usr/bin:/bin", "HOME": str(folder),
            "PYTHONPATH": sysconfig.get_path("purelib"), "PATRONI_NAME": name,
            "PATRONI_POSTGRESQL_DATA_DIR": str(folder / name),
            "PATRONI_POSTGRESQL_PGPASS": str(folder / f"{name}.pgpass"),
            "PATRONI_SUPERUSER_PASSWORD": "super", "PATRONI_REPLICATION_PASSWORD": "replica",
        }  # fmt: skip
        for part, port in (("POSTGRESQL", self.port), ("RESTAPI", self._api)):
            for kind in ("LISTEN", "CONNECT_ADDRESS"):
                env[f"PATRONI_{part}_{kind}"] = f"127.0.0.1:{port}"
        self._pid_file = folder / name / "postmaster.pid"
        with self._output.open("wb") as output:
            self._process = subprocess.Popen(
                [interpreter(env), "-m", "patroni", "patroni.yml"],
                cwd=folder,
                env=env,
                user=USER,
                stdout=output,
                stderr=output,
            )

    def status(self) -> dict[str, Any]:
        with urllib.request.urlopen(f"http://127.0.0.1:{self._api}/patroni", timeout=10) as page:
            return json.load(page)

    def wait(self, **wanted: Any) -> None:
        eventually(lambda: wanted.items() <= self.status().items(), PATIENCE_SECONDS, self.log, 0.5)

    def query(self, sql: str) -> list[tuple[Any, ...]]:
        address = f"postgresql://postgres:super@127.0.0.1:{self.port}/postgres"
        with contextlib.closing(psycopg2.connect(address)) as database, database:
            cursor = database.cursor()
            cursor.execute(sql)
            return cursor.fetchall()

    def log(self) -> str:
        return self._output.read_text()

    def kill(self) -> None:
        """Kill Patroni and its PostgreSQL, as a power cut would."""
        if self._process.returncode is not None:
            return
        self._process.kill()
        self._process.wait()
        with contextlib.suppress(OSError):
            postmaster = int(self._pid_file.read_text().split()[0])
            for pid in (postmaster, *children_of(postmaster)):
                with contextlib.suppress(ProcessLookupError):
                    os.kill(pid, signal.SIGKILL)


@pytest.fixture
def folder() -> Iterator[Path]:
    with tempfile.TemporaryDirectory(ignore_cleanup_errors=True) as name:
        if USER:
            shutil.chown(name, USER)
        yield Path(name)


def test_patroni_fails_over_for_its_primary_and_not_for_our_leader(
    tmp_path: Path, folder: Path
) -> None:
    with ensemble(tmp_path, 3) as nodes, contextlib.ExitStack() as stack:
        with nodes.leader().client() as admin:
            admin.execute_command("ACL SETUSER patroni on >secret +@zookeeper ~zookeeper")
            admin.execute_command("ACL SETUSER default -@zookeeper")
        config = yaml.safe_load((ROOT / "examples/patroni/patroni.yml").read_text())
        login = {"digest": "patroni:secret"}
        config["zookeeper"] = {"hosts": nodes.hosts().split(","), "auth_data": login}
        (folder / "patroni.yml").write_text(yaml.safe_dump(config))
        primary = Patroni("pg1", folder)
        stack.callback(primary.kill)
        primary.wait(role="primary", state="running")
        primary.query("create table kept as select 7 as number; select 1")
        standby = Patroni("pg2", folder)
        stack.callback(standby.kill)
        standby.wait(role="replica", replication_state="streaming")
        observer = stack.enter_context(kazoo(nodes.hosts(), auth_data=[*login.items()]))
        lock = observer.get("/service/demo/leader")

        for _ in range(2):
            leader = nodes.leader()
            leader.kill()
            rounds = primary.log().count("the leader with the lock") + 6
            eventually(lambda n=rounds: primary.log().count("the leader with the lock") >= n)
            nodes.launch(leader)
        assert observer.retry(observer.get, "/service/demo/leader") == lock
        assert "demot" not in primary.log().lower()
        assert (primary.status()["role"], standby.status()["role"]) == ("primary", "replica")

        primary.kill()
        standby.wait(role="primary", timeline=2)
        assert standby.query("update kept set number = number + 1 returning number") == [(8,)]
