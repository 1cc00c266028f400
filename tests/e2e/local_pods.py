"""Runs the containers of a Helm release as local processes, in place of controllers and a kubelet.

Commands come from the objects in the API server. Only their paths and addresses are replaced: each
volume is a folder, and each pod has its own ports on 127.0.0.1. So this needs no root, but it tests
neither DNS (see `pods`) nor a container's permissions.
"""

import base64
import contextlib
import http.client
import json
import os
import re
import socket
import subprocess
import sys
from collections import defaultdict
from collections.abc import Iterable
from pathlib import Path
from typing import Any

from tests import ROOT
from tests.e2e.cluster import GIVEN, LOOPBACK, Node, claim, eventually, free_port
from tests.e2e.helm import ApiServer, Object
from tests.support.deployment import steps


def ports_for_two_groups() -> int:
    """Return a port P such that P to P + 3 are free."""
    while True:
        port = free_port()
        if GIVEN.intersection((port + 2, port + 3)):
            continue
        with contextlib.suppress(OSError), socket.socket() as third, socket.socket() as fourth:
            third.bind((LOOPBACK, port + 2))
            fourth.bind((LOOPBACK, port + 3))
            claim(port + 2)
            GIVEN.update((port + 2, port + 3))
            return port


def http_status(port: int, path: str) -> int:
    with contextlib.closing(http.client.HTTPConnection(LOOPBACK, port, timeout=20)) as connection:
        connection.request("GET", path)
        with connection.getresponse() as response:
            return response.status


class LocalPods:
    """The pods of one release. A claim is the subfolder of `folder` with its name."""

    def __init__(self, api: ApiServer, release: str, folder: Path) -> None:
        self.api = api
        self.release = release
        self.folder = folder
        self.nodes: dict[int, Node] = {}
        self.ports: dict[int, int] = defaultdict(ports_for_two_groups)
        self.http_ports: dict[int, int] = defaultdict(ports_for_two_groups)

    def _spec(self) -> Object:
        return self.api.get(f"statefulsets/{self.release}")["spec"]

    def reconcile(self) -> None:
        """Start the pods that are missing, and wait until all are ready."""
        spec = self._spec()
        self.start(set(range(spec["replicas"])) - set(self.nodes))
        probe = spec["template"]["spec"]["containers"][0]["readinessProbe"]["httpGet"]["path"]
        ports = [self.http_ports[ordinal] for ordinal in self.nodes]
        eventually(
            lambda: all(http_status(port, probe) == 200 for port in ports),
            what=lambda: "\n".join(node.text() for node in self.nodes.values()),
            poll_seconds=0.2,
        )

    def start(self, ordinals: Iterable[int]) -> None:
        """Start these pods. The headless service stands for them and for those that run already."""
        spec = self._spec()
        new = sorted(ordinals)
        published = ",".join(f"{LOOPBACK}:{self.ports[one]}" for one in [*self.nodes, *new])
        for ordinal in new:
            name, port = f"{self.release}-{ordinal}", self.ports[ordinal]
            volume = f"{spec['volumeClaimTemplates'][0]['metadata']['name']}-{name}"
            node = self.nodes[ordinal] = Node(name, self.folder / volume, port)
            addresses = {
                f"-e={spec['serviceName']}.default.svc:5010": f"-e={published}",
                "--bind=[::]": f"--bind={LOOPBACK}",
                "--http=[::]:8080": f"--http={LOOPBACK}:{self.http_ports[ordinal]}",
                "--tls-port=5010": f"--tls-port={port}",
            }
            process = self._process(name, spec["template"]["spec"], addresses, data=node.folder)
            with node.output.open("ab") as out:
                node.process = subprocess.Popen(**process, stdout=out, stderr=out)

    def stop(self, *ordinals: int) -> None:
        for ordinal in ordinals:
            assert self.nodes[ordinal].stop() == 0, self.nodes[ordinal].text()
            del self.nodes[ordinal]

    def close(self) -> None:
        while self.nodes:
            self.nodes.popitem()[1].cleanup()

    def run_job(self, job: Object) -> subprocess.CompletedProcess[str]:
        process = self._process(f"{self.release}-job", job["spec"]["template"]["spec"], {})
        return subprocess.run(**process, capture_output=True, text=True, timeout=120)

    def _process(
        self, name: str, pod: Object, addresses: dict[str, str], **volumes: Path
    ) -> dict[str, Any]:
        """Prepare a pod's volumes, and return the arguments of Popen for its container."""
        (container,) = pod["containers"]
        root = self.folder / name
        root.mkdir(exist_ok=True)
        volumes |= {one["name"]: self._prepare_volume(one, root) for one in pod["volumes"]}
        paths = {one["mountPath"]: str(volumes[one["name"]]) for one in container["volumeMounts"]}
        paths.pop("/tmp", None)  # the host has one, and the test's own files may be in it

        fields = {"metadata.name": name, "metadata.namespace": "default"}
        env = {
            one["name"]: one.get("value") or fields[one["valueFrom"]["fieldRef"]["fieldPath"]]
            for one in container.get("env", [])
        }
        pod_address = rf"{self.release}-(\d+)\.{self.release}-nodes\.default\.svc:5010"
        mount_path = rf"(?<![\w/])({'|'.join(paths)})\b"

        def localize(word: str) -> str:
            word = re.sub(r"\$\((\w+)\)", lambda found: env.get(found[1], found[0]), word)
            word = re.sub(pod_address, lambda at: f"{LOOPBACK}:{self.ports[int(at[1])]}", word)
            word = addresses.get(word, word)
            assert not re.search(r"\.svc|\[::\]", word), f"unknown address in {word}"
            return re.sub(mount_path, lambda found: paths[found[1]], word)

        command = container.get("command") or json.loads(dict(steps())["ENTRYPOINT"])
        search_path = f"{Path(sys.executable).parent}:{os.environ['PATH']}"
        return {
            "args": [localize(word) for word in [*command, *container["args"]]],
            "env": {**os.environ, **env, "PATH": search_path, "PYTHONPATH": str(ROOT)},
            "cwd": root,
            "stdin": subprocess.DEVNULL,
        }

    def _prepare_volume(self, volume: Object, root: Path) -> Path:
        folder = root / volume["name"]
        if source := volume.get("persistentVolumeClaim"):
            assert self.api.get(f"persistentvolumeclaims/{source['claimName']}")
            folder = self.folder / source["claimName"]
        folder.mkdir(exist_ok=True)
        if source := volume.get("secret"):
            data = self.api.get(f"secrets/{source['secretName']}")["data"]
            for item in source.get("items") or [{"key": key, "path": key} for key in data]:
                (folder / item["path"]).write_bytes(base64.b64decode(data[item["key"]]))
        return folder
