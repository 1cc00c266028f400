"""Validates the manifests in examples/kubernetes, and runs them on simulated pods that move."""

import contextlib
import http.client
import os
import shutil
import socket
import threading
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import kubernetes_validate
import pytest
import redis
import yaml

from tests.e2e.cluster import ROOT, eventually
from tests.e2e.pods import Pod, Pods

FOLDER = ROOT / "examples" / "kubernetes"
OLDEST, NEWEST = "1.27", "1.34"


def documents() -> list[dict[str, Any]]:
    """What `kubectl apply -k` sends, except for the secrets."""
    listed = yaml.safe_load((FOLDER / "kustomization.yaml").read_text())["resources"]
    assert {*listed, "kustomization.yaml"} == {path.name for path in FOLDER.glob("*.yaml")}
    return [one for name in listed for one in yaml.safe_load_all((FOLDER / name).read_text())]


def stateful_set() -> dict[str, Any]:
    (found,) = (one for one in documents() if one["kind"] == "StatefulSet")
    return found


@pytest.mark.parametrize("version", [OLDEST, NEWEST])
def test_kubernetes_takes_the_manifests(version: str) -> None:
    for document in documents():
        kubernetes_validate.validate(document, version, strict=True)


def test_names_in_the_manifests_refer_to_existing_objects() -> None:
    """Schemas do not check that a name is the same in two places."""
    found = {(one["kind"], one["metadata"]["name"]): one for one in documents()}
    spec = stateful_set()["spec"]
    labels = spec["template"]["metadata"]["labels"]
    assert ("Service", spec["serviceName"]) in found
    assert found["Service", spec["serviceName"]]["spec"]["publishNotReadyAddresses"] is True
    for one in found.values():
        selector = one["spec"].get("selector") or one["spec"].get("podSelector")
        assert selector.get("matchLabels", selector) == labels
    (container,) = spec["template"]["spec"]["containers"]
    ports = {port["name"] for port in container["ports"]}
    probes = [container[f"{kind}Probe"] for kind in ("startup", "liveness", "readiness")]
    assert {probe["httpGet"]["port"] for probe in probes} <= ports
    volumes = {one["name"] for one in spec["template"]["spec"]["volumes"]}
    volumes |= {one["metadata"]["name"] for one in spec["volumeClaimTemplates"]}
    assert {mount["name"] for mount in container["volumeMounts"]} == volumes


class Clients:
    """Writes through any pod that answers, as clients of the Kubernetes service would."""

    def __init__(self, pods: Pods) -> None:
        self.pods = pods
        self.done: list[int] = []
        self.over = threading.Event()
        self.thread = threading.Thread(target=self.run)
        self.thread.start()

    def run(self) -> None:
        number = 0
        while not self.over.is_set():
            for pod in list(self.pods.pods.values()):
                number += 1
                try:
                    with pod.client(password="word", socket_timeout=5) as client:
                        client.set(f"n:{number}", number)
                    self.done.append(number)
                except redis.RedisError, OSError:
                    self.over.wait(0.01)

    def end(self) -> None:
        self.over.set()
        self.thread.join(60)


def is_ready(pod: Pod) -> bool:
    with contextlib.closing(http.client.HTTPConnection(pod.host, 8080, timeout=5)) as kubelet:
        kubelet.request("GET", "/serving")
        if kubelet.getresponse().status != 200:
            return False
    with pod.client(password="word") as client:
        client.get("ready?")
        voters = client.info("raft")["raft_voters"]
        return str(voters).count("pyraft-fast-") == 3


@pytest.fixture(params=[socket.AF_INET, socket.AF_INET6], ids=["IPv4", "IPv6"])
def pods(tmp_path: Path, request: pytest.FixtureRequest) -> Iterator[Pods]:
    if os.geteuid() != 0 or shutil.which("ip") is None:
        pytest.skip("network namespaces take root and `ip`")
    if request.param == socket.AF_INET6 and not socket.has_dualstack_ipv6():
        pytest.skip("this host has no IPv6")
    made = Pods(stateful_set(), tmp_path, request.param)
    try:
        yield made
    finally:
        made.close()


@pytest.mark.long
def test_pods_that_move_stay_one_cluster(pods: Pods) -> None:
    def all_ready() -> None:
        for pod in list(pods.pods.values()):
            eventually(lambda pod=pod: is_ready(pod), 90, pod.text)

    for ordinal in range(3):
        pods.start(ordinal, 10 + ordinal)
    all_ready()
    clients = Clients(pods)
    try:
        eventually(lambda: len(clients.done) > 20)
        for ordinal in (2, 1, 0):  # a rolling update, last pod first
            assert pods.pods[ordinal].stop() == 0
            pods.end(ordinal)
            before = len(clients.done)
            eventually(lambda before=before: len(clients.done) > before + 10, what="two serve on")
            pods.start(ordinal, 20 + ordinal)
            all_ready()
        for ordinal in range(3):  # a power cut, after which the pods swap addresses
            pods.pods[ordinal].kill()
            pods.end(ordinal)
        for ordinal in range(3):
            pods.start(ordinal, 20 + (ordinal + 1) % 3)
        all_ready()
        pods.pods[1].kill()  # this pod loses its volume too
        folder = pods.pods[1].folder
        pods.end(1)
        shutil.rmtree(folder)
        pods.start(1, 30)
        all_ready()
    finally:
        clients.end()
    with pods.pods[1].client(password="word") as client:
        missing = [number for number in clients.done if client.get(f"n:{number}") is None]
    assert not missing
