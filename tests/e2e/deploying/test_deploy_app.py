"""Follows docs/deploy.md with real servers, HAProxy and rclone.

Each host is a folder and some free ports. A small script stands in for systemd and runs the unit's
command, and every release uses the tests' own Python. The commands that install packages, create
the user or need Docker are not run.
"""

import contextlib
import gzip
import os
import re
import shutil
import subprocess
import sys
import threading
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from http.client import HTTPConnection
from pathlib import Path

import pytest
import redis

from tests.e2e.cluster import (
    LOOPBACK,
    ROOT,
    WAIT_SECONDS,
    connect,
    eventually,
    free_port,
)
from tests.support.manual import DOCS, blocks
from tests.support.peers import require_program

pytestmark = pytest.mark.long

PAGE = "deploy.md"
FILES = dict(re.findall(r"(?s)Save this as `(\S+)`.*?```\w+\n(.*?)```", (DOCS / PAGE).read_text()))
UNIT = dict(re.findall(r"(?m)^(\w+)=(.*)", FILES["/etc/systemd/system/seats.service"]))
HOSTS = (1, 2, 3)
SYSTEMCTL = """#!/bin/bash
if [ -f /etc/seats/pid ]; then
  pid=$(cat /etc/seats/pid) && rm /etc/seats/pid && kill $pid
  while ps -o stat= -p $pid | grep -qv Z; do sleep 0.2; done
fi
[ $1 = stop ] && exit 0
set -a && . {EnvironmentFile} && cd {WorkingDirectory}
{ExecStart} >> /etc/seats/output 2>&1 &
echo $! > /etc/seats/pid
""".format_map(UNIT)


def block(words: str, kind: str = "sh", page: str = PAGE) -> str:
    (found,) = [text for text in blocks(page, kind) if words in text]
    return found


class BalancedHosts:
    """The three hosts of the page, and their load balancer."""

    def __init__(self, folder: Path) -> None:
        self.folder = folder
        self.ports = {(host, port): free_port() for host in HOSTS for port in (5010, 8000, 8010)}
        self.ports[9, 80] = free_port()

    def adapt(self, text: str, host: int) -> str:
        """Put the test's ports and folders in place of the page's, as seen from one host."""
        lines = []
        for line in text.split("\n"):
            meant = host  # a port belongs to the last address before it on its line
            parts = re.split(r"(10\.0\.0\.\d|\b(?:5010|8000|8010|80)\b)", line)
            for place in range(1, len(parts), 2):
                if "." in parts[place]:
                    meant, parts[place] = int(parts[place][-1]), LOOPBACK
                else:
                    parts[place] = str(self.ports[meant, int(parts[place])])
            lines.append("".join(parts))
        return re.sub(r"/(etc|opt|var)/", rf"{self.folder}/{host}/\1/", "\n".join(lines))

    def path(self, name: str, host: int = 1) -> Path:
        return Path(self.adapt(name, host))

    def save(self, name: str, text: str, host: int) -> None:
        path = self.path(name, host)
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_text(text)
        path.chmod(0o755)

    def install(self, host: int) -> None:
        for name, text in {**FILES, "/opt/bin/systemctl": SYSTEMCTL}.items():
            if name == UNIT["EnvironmentFile"]:
                text = text.replace("-i 1", f"-i {host}").replace("10.0.0.1", f"10.0.0.{host}")
            self.save(name, self.adapt(text, host), host)
        for release in ("/opt/seats/1", "/opt/seats/2"):
            shutil.copytree(ROOT / "examples/tutorial", self.path(release, host))
            for tool in ("uvicorn", "pyraft-fast"):
                script = f'#!/bin/sh\nexec {sys.executable} -m {tool.replace("-", "_")} "$@"\n'
                self.save(f"{release}/venv/bin/{tool}", script, host)
        with self.path("/opt/seats/2/seats.py", host).open("a") as source:
            source.write(block("def pass_on", "python"))
        self.path("/opt/seats/current", host).symlink_to("1")

    def run(self, text: str, host: int = 1) -> str:
        variables = block("export PATH").splitlines()[0]
        script = self.adapt(f"PATH=/opt/bin:$PATH\n{variables}\n{text}", host)
        return subprocess.check_output(
            ["bash", "-ec", script], cwd=self.folder, text=True, timeout=4 * WAIT_SECONDS
        )

    def follow(self, session: str) -> None:
        for exchange in session.split("$ ")[1:]:
            line, _, shown = exchange.partition("\n")
            printed = self.run(line.replace("redis-cli", "redis-cli --no-raw"))
            assert printed.strip() == shown.strip()

    def request(self, method: str, path: str, place: tuple[int, int] = (9, 80)) -> int:
        browser = HTTPConnection(LOOPBACK, self.ports[place], timeout=WAIT_SECONDS)
        with contextlib.closing(browser):
            browser.request(method, path)
            return browser.getresponse().status

    def wait_until_up(self) -> None:
        places = [*((host, 8000) for host in HOSTS), (9, 80)]
        eventually(
            lambda: all(self.request("GET", "/seats/a1", place) == 200 for place in places),
            seconds=3 * WAIT_SECONDS,
            what=self.path("/etc/seats/output").read_text,
            ignoring=(OSError,),
        )

    def start_restored(self) -> None:
        """Put the restored directory in place on the first host, and start all three."""
        move, _chown = block("chown").splitlines()
        self.run(move)
        for host in HOSTS:
            self.run("systemctl start seats", host)
        self.wait_until_up()

    def count_logins(self, password: str) -> int:
        """The number of nodes that accept a password."""
        count = 0
        for host in HOSTS:
            with (
                contextlib.suppress(redis.AuthenticationError),
                connect(self.ports[host, 5010], password=password.strip()) as client,
            ):
                count += client.ping()
        return count


@pytest.fixture
def site(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[BalancedHosts]:
    """The service after step 4."""
    haproxy = require_program("haproxy")
    monkeypatch.setenv("PYTHONPATH", str(ROOT), prepend=os.pathsep)
    monkeypatch.setenv("no_proxy", "*")
    monkeypatch.setenv("RCLONE_CONFIG_STORE_TYPE", "local")
    site = BalancedHosts(tmp_path)
    for host in HOSTS:
        site.install(host)
    site.run(block("openssl rand"))
    with contextlib.ExitStack() as stack:
        for host in HOSTS:
            for name in ("/etc/seats/secret", "/etc/seats/password"):
                site.path(name, host).write_text(site.path(name).read_text())
            stack.callback(site.run, "systemctl stop seats", host)
            site.run(block("systemctl enable"), host)
        balancer = subprocess.Popen([haproxy, "-db", "-f", site.path("/etc/haproxy/haproxy.cfg")])
        stack.enter_context(balancer)
        stack.callback(balancer.kill)
        site.wait_until_up()
        site.follow(block("-X PUT", "console"))
        yield site


@contextlib.contextmanager
def bookings_succeed(site: BalancedHosts) -> Iterator[None]:
    """Book seats through the load balancer while the block runs."""
    ending = threading.Event()

    def book() -> set[int]:
        statuses: list[int] = []
        while not ending.wait(0.1):
            statuses.append(site.request("PUT", f"/seats/b{len(statuses)}?name=bob"))
        return set(statuses)

    with ThreadPoolExecutor(1) as pool:
        statuses = pool.submit(book)
        try:
            yield
        finally:
            ending.set()
    assert statuses.result() == {200}


def test_no_request_fails_in_a_release_a_correction_and_a_rollback(site: BalancedHosts) -> None:
    site.run(block("--program app:node"))
    with bookings_succeed(site):
        for host in HOSTS:
            assert site.run(block("switch.sh 2"), host).split()[-1] == "ok"
        assert site.run("redis-cli -p 5010 seats.pass_on a1 ann ann") == "1\n"
        site.follow(block("repair set", "console"))
        for host in HOSTS:
            site.run(block("switch.sh 1"), host)
    assert "unknown command" in site.run("redis-cli -p 5010 seats.pass_on a1 anne ann")
    assert site.run("curl 10.0.0.9:80/seats/a1") == '{"owner":"anne"}'


def test_the_password_changes_as_the_page_on_security_says(site: BalancedHosts) -> None:
    old, new = site.path("/etc/seats/password").read_text().strip(), "a-new-password"
    both = block("also NEW", "text", page="security.md")
    both = both.replace("OLD-PASSWORD", old).replace("NEW-PASSWORD", new)
    with bookings_succeed(site):
        for text, logins in ((both, [3, 3]), (new, [0, 3])):
            for host in HOSTS:
                site.path("/etc/seats/password", host).write_text(text)
            eventually(lambda wanted=logins: [*map(site.count_logins, (old, new))] == wanted)


def test_a_piped_backup_outlasts_a_failed_one_and_is_restored(site: BalancedHosts) -> None:
    require_program("rclone")
    site.run("bash /opt/seats/backup.sh")
    (backup,) = (site.folder / "seats-backups").iterdir()
    assert site.request("PUT", "/seats/late?name=bob") == 200
    for host in HOSTS:
        site.run(block("systemctl stop"), host)
    with pytest.raises(subprocess.CalledProcessError):
        site.run("bash /opt/seats/backup.sh")
    assert b"ann" in gzip.decompress(backup.read_bytes())

    site.run(block("rclone cat").replace("2027-03-01.backup.gz", backup.name))
    site.start_restored()
    assert site.run("curl 10.0.0.3:8000/seats/a1") == '{"owner":"ann"}'
    assert site.run("curl 10.0.0.3:8000/seats/late") == '{"owner":null}'


def test_a_wrong_booking_is_undone(site: BalancedHosts) -> None:
    assert site.request("PUT", "/seats/wrong?name=bob") == 200
    find, restore = block("seats.book").replace("2027-03-01", "2020-03-01").splitlines()
    index = eventually(lambda: re.search(r"(?m)^ *(\d+) .* wrong bob", site.run(find)))[1]
    site.run(restore.replace("208", index))

    # A drill shows the restored data, and leaves the directory fit for the new cluster.
    port = free_port()
    flags = f"-a {LOOPBACK}:{free_port()} --dir /var/lib/seats.new --drill"
    drill = f'NODE="{flags}" uvicorn app:app --host {LOOPBACK} --port {port}'
    site.run(f"""cd /opt/seats/current
        {drill} &
        trap 'kill $! && wait' EXIT
        curl -fs --retry 60 --retry-delay 1 --retry-connrefused \\
          {LOOPBACK}:{port}/seats/a1 | grep ann""")

    for host in HOSTS:
        site.run(block("systemctl stop"), host)
    site.start_restored()
    assert site.run("curl 10.0.0.3:8000/seats/a1") == '{"owner":"ann"}'
    assert site.run("curl 10.0.0.3:8000/seats/wrong") == '{"owner":null}'
