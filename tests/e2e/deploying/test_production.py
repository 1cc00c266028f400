"""An operator's commands work together, and under cron and systemd."""

import asyncio
import contextlib
import os
import re
import signal
import subprocess
import sys
from pathlib import Path
from string import Template

import pytest
import redis

from pyraft_fast._config.address import Address
from pyraft_fast._config.settings import Settings
from pyraft_fast._consensus.transport.dialer import Unreachable, ask
from pyraft_fast._consensus.transport.handshake import Principal, make_authenticator
from tests.e2e.cluster import (
    LOOPBACK,
    ROOT,
    WAIT_SECONDS,
    Node,
    connect,
    eventually,
    free_port,
    with_ports,
)
from tests.support.deployment import unit
from tests.support.peers import require_program

DOCS = ROOT / "docs"
# From a running Redis to three nodes with TLS, users, backups and metrics.
SETUP = r"""
(umask 077 && openssl rand -hex 32 > secret)
sh certificates.sh 127.0.0.1
cat > node.sh <<'END'
# sh node.sh ID PORT STATUS-PORT
exec pyraft-fast -i "$1" -a "127.0.0.1:$2" --dir "n$1" \
  -e 1/127.0.0.1:5010,2/127.0.0.1:5020,3/127.0.0.1:5030 \
  --cluster-secret-file secret --tls-port "$2" --tls-auth-clients no \
  --tls-cert-file 127.0.0.1.crt --tls-key-file 127.0.0.1.key --tls-ca-cert-file ca.crt \
  --http ":$3"
END
sh node.sh 1 5010 8010 &
sh node.sh 2 5020 8020 &
sh node.sh 3 5030 8030 &
curl --retry 30 --retry-all-errors -fs http://localhost:8010/readyz
umask 077
openssl rand -hex 20 > operator.password
openssl rand -hex 20 > shop.password
redis-cli -h 127.0.0.1 -p 5010 --tls --cacert ca.crt <<END
ACL SETUSER operator on >$(cat operator.password) ~* &* +@all
ACL SETUSER shop on >$(cat shop.password) ~* &* +@all -@admin -@dangerous
ACL SETUSER default off
END
pyraft-fast import redis://127.0.0.1:6379 --user operator --password-file operator.password \
  --to "rediss://127.0.0.1:5010?ssl_ca_certs=ca.crt"
export REDIS_URL="rediss://shop:$(cat shop.password)@127.0.0.1:5020?ssl_ca_certs=$PWD/ca.crt"
python3 -c 'import os, redis; print(redis.from_url(os.environ["REDIS_URL"]).dbsize(), "keys")'
ln -s "$(command -v pyraft-fast)" pyraft-fast
cat > backup.sh <<'END'
set -eu
cd "$(dirname "$0")"
./pyraft-fast backup --user operator --password-file operator.password \
  "rediss://127.0.0.1:5010,127.0.0.1:5020,127.0.0.1:5030?ssl_ca_certs=ca.crt" \
  "$(date +%F).backup"
END
sh backup.sh
curl -fsS -u "operator:$(cat operator.password)" http://localhost:8010/metrics
"""


def test_data_move_from_redis_to_a_cluster_with_tls_and_users(tmp_path: Path) -> None:
    shown = ("6379", "5010", "5020", "5030", "8010", "8020", "8030")
    ports = {name: free_port() for name in shown}
    text = with_ports(SETUP, ports)
    for folder in ("here", "bin", "redis"):
        (tmp_path / folder).mkdir()
    (script,) = re.findall(
        r"```sh\n(# certificates\.sh.*?)```", (DOCS / "security.md").read_text(), re.DOTALL
    )
    (tmp_path / "here" / "certificates.sh").write_text(script)
    program = tmp_path / "bin" / "pyraft-fast"
    program.write_text(f'#!/bin/sh\nPYTHONPATH={ROOT} exec {sys.executable} -m pyraft_fast "$@"\n')
    program.chmod(0o755)
    path = f"{program.parent}:{os.path.dirname(sys.executable)}:{os.environ['PATH']}"
    server = require_program("redis-server")
    folder = tmp_path / "redis"
    source = subprocess.Popen(
        [server, "--port", str(ports["6379"]), "--bind", LOOPBACK, "--save", "", "--dir", folder],
        stdout=subprocess.DEVNULL,
    )
    said = tmp_path / "said"
    with said.open("wb") as out:
        try:
            with connect(ports["6379"]) as old:
                eventually(old.ping)
                old.mset({"a": "1", "b": "2"})
            shell = subprocess.Popen(
                ["sh", "-ec", text],
                cwd=tmp_path / "here",
                stdout=out,
                stderr=out,
                start_new_session=True,
                env={**os.environ, "PYTHONPATH": str(ROOT), "PATH": path},
            )
            try:
                assert shell.wait(4 * WAIT_SECONDS) == 0, said.read_text()
                look_at(tmp_path / "here", ports["5020"])
                back_up_as_cron(tmp_path / "here")
                assert "\n2 keys\n" in said.read_text(), "the application's URL"
                assert "pyraft_leader_known 1.0" in said.read_text()
            finally:
                os.killpg(shell.pid, signal.SIGTERM)  # the nodes, which the script leaves running
        finally:
            source.kill()
            source.wait()


def back_up_as_cron(here: Path) -> None:
    """Run the backup script as cron does: in the home folder, with a bare environment."""
    next(here.glob("*.backup")).unlink()
    subprocess.run(
        ["/bin/sh", here / "backup.sh"],
        cwd=here.parent,
        env={"PATH": "/usr/bin:/bin", "HOME": str(here.parent)},
        check=True,
        timeout=WAIT_SECONDS,
    )
    assert len(list(here.glob("*.backup"))) == 1


@pytest.mark.long
def test_a_new_secret_takes_effect_under_systemd_after_a_restart(node: Node) -> None:
    """Runs the unit's command line as systemd does: on a copy of the secret, made at each start."""
    (command,), (credential, _) = unit()["ExecStart"], unit()["LoadCredential"]
    folder = node.folder.parent
    (folder / "password").write_text("word")
    values = {"STATE_DIRECTORY": node.folder, "CREDENTIALS_DIRECTORY": folder}
    flags = Template(command).substitute(values, FLAGS="").split()[1:]

    def accepts(secret: str) -> bool:
        settings = Settings("2", node.addr, cluster_secret=secret)
        auth = make_authenticator(settings, lambda: Principal(0, "2"), print)
        with contextlib.suppress(Unreachable):
            return bool(asyncio.run(ask(Address(LOOPBACK, node.port), "PROBE", {}, 20.0, auth)))
        return False

    old, new = "the old secret of the cluster", "the new secret of the cluster"
    for lines in ([old], [new, old], [new]):
        (folder / credential.partition(":")[0]).write_text("\n".join(lines))
        node.start(*flags)
        with node.client(password="word") as client:
            eventually(client.ping, what=node.text)
        assert [secret for secret in (new, old) if accepts(secret)] == lines
        assert node.stop() == 0


def test_the_first_commands_on_the_troubleshooting_page_work(node: Node) -> None:
    (text,) = re.findall(r"```sh\n(.*?)```", (DOCS / "troubleshooting.md").read_text(), re.DOTALL)
    ports = {"5010": node.port, "8010": free_port()}
    node.start("--http", f":{ports['8010']}")
    eventually(node.is_ready, what=node.text)
    text = with_ports(text, ports)
    said = subprocess.check_output(["sh", "-ec", text], text=True, timeout=WAIT_SECONDS)
    assert "raft_role:leader" in said and said.endswith("OK\n") and "ERR" not in said


def look_at(here: Path, port: int) -> None:
    """Assert that the application can use its data, and that strangers cannot."""
    assert len(list(here.glob("20*-*.backup"))) == 1
    secured = {"ssl": True, "ssl_ca_certs": str(here / "ca.crt")}
    password = (here / "shop.password").read_text().strip()
    with connect(port, username="shop", password=password, **secured) as shop:
        assert shop.mget("a", "b") == ["1", "2"]
        shop.set("a", "3")
    with connect(port, **secured) as stranger:
        try:
            stranger.get("a")
        except redis.AuthenticationError as error:
            assert "Authentication required" in str(error)
        else:
            raise AssertionError("a client without a user was let in")
