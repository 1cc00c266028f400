"""Real job workers live through a rolling restart, as they do through a restart of Valkey."""

import contextlib
import os
import signal
import subprocess

import pytest

from tests.e2e.cluster import PATIENT, cluster, connect, eventually
from tests.libraries.servers import HERE, INSTALLED, PYTHON, Valkey

PROGRAMS = {
    "celery": [PYTHON, HERE / "programs/celery_jobs.py"],
    "rq": [PYTHON, HERE / "programs/rq_jobs.py"],
    "bullmq": ["node", HERE / "programs/bullmq_jobs.js"],
}
BUSY_JOBS = 200


class Jobs:
    """One library's queue at a port."""

    def __init__(self, library, port, folder):
        self._command, self._port = PROGRAMS[library], port
        variables = {**os.environ, "PORT": str(port), "NODE_PATH": str(INSTALLED / "node_modules")}
        self._options = {"cwd": folder, "env": variables}
        self._done, self._output = folder / "done", folder / "worker.txt"
        self._done.touch()

    @contextlib.contextmanager
    def worker(self, is_busy):
        """Run a worker. After the block, that same process must still take jobs."""
        self.add("first", BUSY_JOBS if is_busy else 1)
        self._options["env"]["IS_BUSY"] = "yes" if is_busy else ""
        with self._output.open("w") as output:
            process = subprocess.Popen(
                self._command, stdout=output, stderr=output, start_new_session=True, **self._options
            )
        try:
            self._wait_for("first", process)
            with connect(self._port) as client:
                eventually(lambda: is_busy or client.info("clients")["blocked_clients"])
            yield
            self.add("last", 1)
            self._wait_for("last", process)
        finally:
            with contextlib.suppress(ProcessLookupError):
                os.killpg(process.pid, signal.SIGKILL)
            process.wait()

    def add(self, name, count):
        subprocess.run([*self._command, name, str(count)], check=True, **self._options)

    def _wait_for(self, name, process):
        def is_over():
            return name in self._done.read_text() or process.poll() is not None

        eventually(is_over, 120, self._last_output)
        assert process.poll() is None, self._last_output()

    def _last_output(self):
        return self._output.read_text()[-3000:]


each_library = pytest.mark.parametrize("library", PROGRAMS)
idle_and_busy = pytest.mark.parametrize("is_busy", [False, True], ids=["idle", "busy"])


@pytest.fixture
def nodes(tmp_path):
    with cluster(tmp_path, 3, *PATIENT) as made:
        yield made


@each_library
@idle_and_busy
def test_a_worker_lives_through_a_restart_of_valkey(library, is_busy, tmp_path):
    with Valkey(tmp_path) as valkey, Jobs(library, valkey.port, tmp_path).worker(is_busy):
        valkey.stop()
        valkey.start()


@each_library
@idle_and_busy
@pytest.mark.parametrize("role", ["leader", "follower"])
def test_a_worker_lives_through_a_rolling_restart(library, is_busy, role, nodes, tmp_path):
    own = getattr(nodes, role)()
    with Jobs(library, own.port, tmp_path).worker(is_busy):
        for node in sorted(nodes.nodes, key=lambda node: node is not own):
            assert node.stop() == 0
            eventually(node.start().is_ready)


@each_library
def test_an_idle_worker_lives_through_the_loss_of_the_majority(library, nodes, tmp_path):
    own, *others = nodes.nodes
    with Jobs(library, own.port, tmp_path).worker(is_busy=False), own.client() as client:
        witness = client.pubsub()  # it is sent away along with the worker
        witness.subscribe("news")
        for node in others:
            node.kill()
        eventually(lambda: "disconnecting" in own.text())
        uptime = client.info("server")["uptime_in_seconds"]
        eventually(lambda: client.info("server")["uptime_in_seconds"] > uptime + 10, poll_seconds=1)
        witness.close()
        for node in others:
            node.start()
        nodes.wait_ready()


@pytest.mark.parametrize("library", ["rq", "bullmq"])
def test_many_jobs_can_be_added_in_one_call(library, nodes, tmp_path):
    Jobs(library, nodes.follower().port, tmp_path).add("many", 10_000)
    with nodes.leader().client() as client:
        assert (
            client.llen({"rq": "rq:queue:default", "bullmq": "bull:jobs:wait"}[library]) == 10_000
        )
