"""PostgreSQL servers for the benchmarks, tuned as well as we could."""

import os
import pwd
import signal
import subprocess
from functools import partial

from tests.e2e.cluster import eventually

USER = "bench"
TUNING = [
    "--shared_buffers=512MB",
    "--max_wal_size=4GB",
    "--jit=off",
    "--random_page_cost=1.1",
    "--enable_bitmapscan=off",
    "--wal_retrieve_retry_interval=50ms",  # or a standby that is up before its primary waits 5 s
]


class Postgres:
    """A primary on the first port, and standbys of which one must have synced each commit."""

    def __init__(self, programs, folder, ports, flags=()):
        self.folder = folder
        self.ports = ports
        self.processes = []
        self._programs = os.path.abspath(programs)
        self._flags = ["-k", folder, "--listen_addresses=127.0.0.1", *TUNING, *flags]
        if len(ports) > 1:
            self._flags.append("--synchronous_standby_names=ANY 1 (*)")
        self._options = {"cwd": folder, "stdout": subprocess.DEVNULL, "stderr": subprocess.DEVNULL}
        if os.getuid() == 0:  # it refuses to run as root
            owner = pwd.getpwnam("nobody")
            os.chown(folder, owner.pw_uid, owner.pw_gid)
            self._options.update(user=owner.pw_uid, group=owner.pw_gid, extra_groups=[])

    def create(self):
        """Start the servers with an empty database."""
        primary, *standbys = self.ports
        assert self._succeeds("initdb", "-U", USER, "-A", "trust", "--no-locale", "-D", primary)
        self._start_server(primary)
        login = self._login(primary)
        eventually(partial(self._succeeds, "pg_isready", *login))
        for port in standbys:
            assert self._succeeds("pg_basebackup", *login, "-R", "-c", "fast", "-D", port)
            self._start_server(port)
        self._wait_ready()

    def restart(self):
        """Start all servers at once, after `kill`."""
        for port in self.ports:
            self._start_server(port)
        self._wait_ready()

    def kill(self):
        """End the servers as a crash would. Unlike SIGKILL, SIGQUIT frees their shared memory."""
        while self.processes:
            process = self.processes.pop()
            process.send_signal(signal.SIGQUIT)
            process.wait()

    def run(self, *statements, port=None):
        """Return whether the statements succeed, by default on the primary."""
        login = self._login(port or self.ports[0])
        commands = [f"--command={statement}" for statement in statements]
        return self._succeeds("psql", *login, "-d", "postgres", "-v", "ON_ERROR_STOP=1", *commands)

    def _wait_ready(self):
        standbys = "SELECT count(*) FROM pg_stat_replication WHERE sync_state = 'quorum'"
        check = f"DO $$ BEGIN ASSERT ({standbys}) = {len(self.ports) - 1}; END $$"
        eventually(partial(self.run, check))

    def _login(self, port):
        return ["-h", self.folder, "-p", port, "-U", USER]

    def _start_server(self, port):
        self.processes.append(self._start("postgres", "-D", port, "-p", port, *self._flags))

    def _start(self, program, *words):
        return subprocess.Popen([f"{self._programs}/{program}", *map(str, words)], **self._options)

    def _succeeds(self, program, *words):
        return self._start(program, *words).wait() == 0
