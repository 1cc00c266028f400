"""Runs Helm against a real Kubernetes API server on 127.0.0.1.

There are no controllers and no kubelet, so objects are validated and stored, but nothing runs them.
`local_pods` does that. Helm gets its own home and kubeconfig, and never sees the user's clusters.
"""

import contextlib
import http.client
import json
import secrets
import shutil
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path
from typing import Any, Final

from tests import ROOT
from tests.e2e.cluster import LOOPBACK, eventually, free_port
from tests.support.certificates import Authority
from tests.support.peers import require_program

CHART: Final = str(ROOT / "examples" / "helm")
API_GROUPS: Final = {
    "statefulsets": "apis/apps/v1",
    "jobs": "apis/batch/v1",
    "cronjobs": "apis/batch/v1",
}
Object = dict[str, Any]


class HelmError(Exception):
    """Helm has failed, with this message."""


def find_program(name: str) -> str:
    """Prefer the copy in the virtual environment. Skips the test if there is none at all."""
    return shutil.which(name, path=f"{sys.prefix}/kubernetes/bin") or require_program(name)


def run_helm(home: Path, *words: str, **values: Any) -> str:
    """Return Helm's output, or raise HelmError."""
    command = [find_program("helm"), f"--kubeconfig={home}/kubeconfig", *words]
    if values:
        command.append("--values=-")
    done = subprocess.run(
        command, input=json.dumps(values), env={"HOME": str(home)}, capture_output=True, text=True
    )
    if done.returncode:
        raise HelmError(done.stderr)
    return done.stdout


class ApiServer:
    """A client of the API server, for the namespace `default`."""

    def __init__(self, folder: Path) -> None:
        self.folder = folder
        self.port = free_port()
        self.token = secrets.token_hex()
        self.authority = Authority(folder)
        cluster = {
            "server": f"https://{LOOPBACK}:{self.port}",
            "certificate-authority": str(self.authority.file),
        }
        config = {
            "clusters": [{"name": "test", "cluster": cluster}],
            "users": [{"name": "test", "user": {"token": self.token}}],
            "contexts": [{"name": "test", "context": {"cluster": "test", "user": "test"}}],
            "current-context": "test",
        }
        (folder / "kubeconfig").touch(0o600)
        (folder / "kubeconfig").write_text(json.dumps(config))

    def deploy(self, release: str, *flags: str, **values: Any) -> str:
        """Install or upgrade a release, and return its notes. Other values get their defaults."""
        words = ["upgrade", "--install", "--reset-values", release, CHART, *flags]
        return run_helm(self.folder, *words, **values)

    def get(self, path: str) -> Object:
        """Return an object such as `jobs/shop-restore`, or {} if it does not exist."""
        status, body = self.request("GET", path)
        assert status in (200, 404), body
        return json.loads(body) if status == 200 else {}

    def change(self, method: str, path: str, **fields: Any) -> None:
        status, body = self.request(method, path, json.dumps(fields))
        assert status in (200, 201), body

    def add_claim(self, name: str) -> None:
        spec = {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Gi"}}}
        self.change("POST", "persistentvolumeclaims", metadata={"name": name}, spec=spec)

    def request(self, method: str, path: str, body: str | None = None) -> tuple[int, bytes]:
        if not path.startswith("/"):
            group = API_GROUPS.get(path.partition("/")[0], "api/v1")
            path = f"/{group}/namespaces/default/{path}"
        kind = "merge-patch+json" if method == "PATCH" else "json"
        headers = {"Authorization": f"Bearer {self.token}", "Content-Type": f"application/{kind}"}
        context = self.authority.context()
        connection = http.client.HTTPSConnection(LOOPBACK, self.port, timeout=60, context=context)
        with contextlib.closing(connection):
            connection.request(method, path, body, headers)
            response = connection.getresponse()
            return response.status, response.read()


@contextlib.contextmanager
def api_server(folder: Path) -> Iterator[ApiServer]:
    """Run etcd and kube-apiserver until the block exits."""
    api = ApiServer(folder)
    certificate, key = api.authority.sign("server")
    (folder / "tokens").write_text(f"{api.token},test,test,system:masters\n")
    clients, peers = (f"http://{LOOPBACK}:{free_port()}" for _ in range(2))
    etcd = [
        find_program("etcd"),
        f"--listen-client-urls={clients}",
        f"--advertise-client-urls={clients}",
        f"--listen-peer-urls={peers}",
        f"--initial-advertise-peer-urls={peers}",
        f"--initial-cluster=default={peers}",
    ]
    server = [
        find_program("kube-apiserver"),
        f"--etcd-servers={clients}",
        f"--bind-address={LOOPBACK}",
        f"--advertise-address={LOOPBACK}",
        "--endpoint-reconciler-type=none",  # the others refuse a loopback address
        f"--secure-port={api.port}",
        f"--tls-cert-file={certificate}",
        f"--tls-private-key-file={key}",
        "--token-auth-file=tokens",
        f"--service-account-issuer=https://{LOOPBACK}:{api.port}",
        f"--service-account-key-file={key}",
        f"--service-account-signing-key-file={key}",
    ]
    log = folder / "servers.log"
    with log.open("ab") as out, contextlib.ExitStack() as running:
        for command in (etcd, server):
            process = subprocess.Popen(command, cwd=folder, env={}, stdout=out, stderr=out)
            running.enter_context(process)
            running.callback(process.kill)
        eventually(lambda: api.request("GET", "/readyz")[0] == 200, 120, log.read_text, 0.5)
        yield api
