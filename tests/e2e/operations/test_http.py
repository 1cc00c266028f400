"""`--http` on real nodes: probe results, access control, and that idle connections do no harm."""

import base64
import http.client
import json
import os
import shutil
import signal
import socket
import subprocess
import time
from collections.abc import Callable, Iterator
from pathlib import Path

import pytest

from pyraft_fast._server.clients.features.startup_access import GRACE_SECONDS
from tests.e2e.cluster import LOOPBACK, PATIENT, Cluster, Node, eventually, free_port
from tests.e2e.http_client import SECONDS, ask
from tests.support.certificates import Authority

AS_IF_PUBLIC = """
from pyraft_fast import raft
from pyraft_fast._server.web import server
server.is_loopback = lambda host: False
raft.make_default_node().run()
"""


@pytest.fixture
def web(node: Node) -> Iterator[tuple[Node, int]]:
    """A running node and its HTTP port."""
    port = free_port()
    node.start("--http", f":{port}")
    eventually(lambda: ask(port, "/readyz")[0] == 200, what=lambda: f"ready\n{node.text()}")
    yield node, port


def test_a_node_shows_itself(web: tuple[Node, int]) -> None:
    node, port = web
    with node.client() as client:
        client.set("a-secret-key", "a-secret-value")
        client.get("a-secret-key")
    assert ask(port, "/livez")[:2] == (200, "ok\n")
    eventually(lambda: ask(port, "/leader")[:2] == (200, "ok\n"))  # it lags a little
    eventually(lambda: json.loads(ask(port, "/status.json")[1])["keys"] == 1)  # 0.1 s old at most
    status, text, headers = ask(port, "/status.json")
    assert status == 200
    shown = json.loads(text)
    assert shown["node"]["role"] == "leader" and shown["keys"] == 1
    assert [member["id"] for member in shown["members"]] == [node.nid]
    metrics = ask(port, "/metrics")[1]
    assert 'pyraft_commands_total{command="set"} 1.0' in metrics
    for name in ("serving", "consensus"):
        assert float(metrics.split(f'pyraft_memory_bytes{{process="{name}"}}')[1].split()[0]) > 1e7
        assert float(metrics.split(f'pyraft_cpu_seconds_total{{process="{name}"}}')[1].split()[0])
    assert "secret" not in metrics + text
    policy = headers["content-security-policy"]
    assert "default-src 'none'" in policy and "unsafe" not in policy
    for path in ("/", "/status.js", "/status.css", "/icon.svg"):
        status, text, _ = ask(port, path)
        assert status == 200
        assert "innerHTML" not in text and "http://" not in text.replace("http://www.w3.org/", "")


def test_requests_that_are_not_meant_are_refused(web: tuple[Node, int]) -> None:
    _, port = web
    assert ask(port, "/nothing")[0] == 404
    assert ask(port, "/metrics", method="POST")[0] == 405
    assert ask(port, "/metrics", host="evil.example")[0] == 403  # DNS rebinding
    assert ask(port, "/metrics", Cookie="x" * 20_000)[0] == 400


def test_many_silent_connections_keep_nobody_out(web: tuple[Node, int]) -> None:
    _, port = web
    silent = [socket.create_connection((LOOPBACK, port), SECONDS) for _ in range(100)]
    try:
        assert ask(port, "/readyz")[0] == 200
    finally:
        for line in silent:
            line.close()


def test_a_busy_node_says_so(nodes: Callable[..., Node], tmp_path: Path) -> None:
    program = tmp_path / "napping.py"
    program.write_text(
        "import time\n"
        "from pyraft_fast import raft\n"
        "def do_nap(node, words):\n"
        "    time.sleep(5)\n"
        "node = raft.make_default_node()\n"
        "node.worker.handler['nap'] = [do_nap, 'r', 0, 0]\n"
        "node.run()\n"
    )
    port = free_port()
    node = nodes("1", program=(str(program),)).start("--http", f":{port}")
    eventually(lambda: ask(port, "/readyz")[0] == 200, what=node.text)
    with socket.create_connection((LOOPBACK, node.port)) as client:
        client.sendall(b"*1\r\n$3\r\nNAP\r\n")
        busy = eventually(lambda: (found := ask(port, "/readyz"))[0] == 503 and found)
        assert "busy" in busy[1]
        assert ask(port, "/livez")[0] == 200
        status, metrics = ask(port, "/metrics")[:2]
        assert status == 200 and "\npyraft_ready 0" in metrics


def test_a_cut_off_node_is_not_ready(tmp_path: Path) -> None:
    """With two of three nodes gone, the third is alive but cannot serve."""
    ports = [free_port() for _ in range(3)]
    made = Cluster(tmp_path, 3)
    try:
        for node, port in zip(made.nodes, ports, strict=True):
            others = ",".join(f"{one.nid}/{one.addr}" for one in made.nodes if one is not node)
            node.start("-e", others, "--http", f":{port}", *PATIENT)
        made.wait_ready()
        leader = made.leader()
        web = {node.nid: port for node, port in zip(made.nodes, ports, strict=True)}
        eventually(lambda: ask(web[leader.nid], "/leader")[0] == 200)
        answers = {nid: ask(port, "/leader")[0] for nid, port in web.items()}
        assert answers == {nid: 200 if nid == leader.nid else 503 for nid in web}
        for node in made.nodes:
            if node is not leader:
                node.kill()
        port = web[leader.nid]
        eventually(lambda: ask(port, "/readyz")[0] == 503)
        assert ask(port, "/livez")[0] == 200
        assert ask(port, "/leader")[0] == 503
    finally:
        made.cleanup()


def test_others_need_the_password_but_probes_do_not(node: Node) -> None:
    port = free_port()
    node.start("--http", f"0.0.0.0:{port}", "--requirepass", "s\u00e9same")
    eventually(lambda: ask(port, "/readyz")[0] == 200)
    status, _, headers = ask(port, "/metrics")
    assert status == 401 and headers["www-authenticate"].startswith("Basic")
    wrong = base64.b64encode(b"default:sesame").decode()
    assert ask(port, "/status.json", Authorization=f"Basic {wrong}")[0] == 401
    right = base64.b64encode("default:s\u00e9same".encode()).decode()
    assert ask(port, "/metrics", host="any.example", Authorization=f"Basic {right}")[0] == 200
    with node.client(password="s\u00e9same") as client:
        client.execute_command("acl", "setuser", "watcher", "on", ">watcher", "+info")
        client.execute_command("acl", "setuser", "shop", "on", ">watcher", "+get")
    for name, status in (("watcher", 200), ("shop", 403)):
        given = base64.b64encode(f"{name}:watcher".encode()).decode()
        assert ask(port, "/metrics", Authorization=f"Basic {given}")[0] == status


def test_a_starting_node_shows_strangers_nothing(nodes: Callable[..., Node]) -> None:
    """This holds after a restart, and for a new member that cannot reach its cluster."""
    port, other = free_port(), free_port()
    node = nodes("1", program=("-c", AS_IF_PUBLIC)).start("--http", f":{port}")
    eventually(lambda: ask(port, "/metrics")[0] == 200)
    with node.client() as client:
        client.execute_command("acl", "setuser", "default", "resetpass", ">sesame")
    node.kill()
    nodes("2", program=node.program).start("--http", f":{other}", "-e", node.addr)
    eventually(lambda: "not joined" in ask(other, "/readyz")[1])
    seen: set[int] = set()

    def look(at: int) -> bool:
        is_ready = ask(at, "/readyz")[0] == 200
        seen.update(ask(at, path)[0] for path in ("/metrics", "/status.json"))
        return is_ready

    until = time.monotonic() + 2 * GRACE_SECONDS
    eventually(lambda: look(other) or time.monotonic() > until)
    node.start()
    eventually(lambda: look(port) & look(other))
    assert seen == {401, 503}


def test_metrics_follow_certificates_and_the_secret(node: Node, tmp_path: Path) -> None:
    authority, secret, port = Authority(tmp_path), tmp_path / "secret", free_port()
    cert, key = authority.sign("node", days=(-1, 5))
    secret.write_text("the first secret of all")
    node.start(
        "--http",
        f":{port}",
        "--cluster-secret-file",
        str(secret),
        "--insecure",
        "--tls-port",
        str(free_port()),
        "--tls-cert-file",
        cert,
        "--tls-key-file",
        key,
        "--tls-ca-cert-file",
        str(authority.file),
    )

    def shows(text: str, path: str = "/metrics") -> None:
        eventually(lambda: text in ask(port, path)[1], what=text)

    for whom in ("nodes", "clients"):
        shows(f'pyraft_certificate_expiry_time_seconds{{credential="certificate for {whom}"}}')
        shows(f"certificate for {whom} expires in 5.0 days", "/status.json")
    secret.unlink()
    shows('pyraft_credential_reload_failed{credential="cluster secret"} 1.0')
    secret.write_text("the second secret of all")
    shows('pyraft_credential_changes_total{credential="cluster secret"} 1.0')
    shows('pyraft_credential_reload_failed{credential="cluster secret"} 0.0')


def test_a_port_in_use_is_named_with_its_flag(node: Node) -> None:
    with socket.create_server((LOOPBACK, 0)) as taken:
        port = taken.getsockname()[1]
        node.start("--http", f":{port}")
        assert node.process is not None and node.process.wait(SECONDS * 3) == 1
    assert f"port {port} (for --http)" in node.text() and "another port with --http" in node.text()


def test_a_page_that_is_open_does_not_hold_up_the_end(web: tuple[Node, int]) -> None:
    node, port = web
    line = http.client.HTTPConnection(LOOPBACK, port, timeout=SECONDS)
    try:
        line.request("GET", "/status.json")
        assert line.getresponse().read()
        assert node.stop(signal.SIGINT) == 0
    finally:
        line.close()
    with pytest.raises(OSError):
        ask(port, "/livez")


def test_the_status_page_renders_in_a_browser(web: tuple[Node, int], tmp_path: Path) -> None:
    browser = shutil.which("chromium") or shutil.which("google-chrome")
    if browser is None:
        pytest.skip("no chromium here")
    _, port = web
    flags = ["--headless", "--disable-gpu", "--no-first-run", "--disable-background-networking"]
    flags += ["--disable-component-update", "--disable-sync", "--disable-quic"]
    if os.geteuid() == 0:
        flags.append("--no-sandbox")  # it does not start as root otherwise
    done = subprocess.run(
        [browser, *flags, f"--user-data-dir={tmp_path / 'browser'}", "--virtual-time-budget=5000",
         "--dump-dom", f"http://localhost:{port}/"],
        capture_output=True, text=True, timeout=120,
    )  # fmt: skip
    assert "<title>1 (leader)" in done.stdout
    assert 'class="waiting"' not in done.stdout
