"""What Kubernetes' controllers, scheduler and admission make of the chart and its procedures.

No container runs. Where it matters, a test gives each pod the status that a kubelet would.
"""

import contextlib
import os
import re
import subprocess
from collections.abc import Iterator
from pathlib import Path

import pytest
import yaml

from tests import ROOT
from tests.e2e.cluster import eventually
from tests.e2e.helm import ApiServer, Object, api_server, find_program

pytestmark = pytest.mark.long

RUNNING = {"running": {"startedAt": "2026-01-01T00:00:00Z"}}
CRASHING = {"waiting": {"reason": "CrashLoopBackOff"}}


@contextlib.contextmanager
def running(command: list[str], log: Path, **env: str) -> Iterator[subprocess.Popen[bytes]]:
    with log.open("wb") as out, subprocess.Popen(command, env=env, stdout=out, stderr=out) as child:
        try:
            yield child
        finally:
            child.kill()


def component(api: ApiServer, name: str, *flags: str) -> contextlib.AbstractContextManager[object]:
    common = [f"--kubeconfig={api.folder}/kubeconfig", "--secure-port=0", "--leader-elect=false"]
    return running([find_program(name), *common, *flags], api.folder / f"{name}.log")


@pytest.fixture(scope="module")
def api(tmp_path_factory: pytest.TempPathFactory) -> Iterator[ApiServer]:
    controllers = "--controllers=statefulset,disruption,persistentvolume-binder"
    with (
        api_server(tmp_path_factory.mktemp("kubernetes")) as server,
        component(server, "kube-controller-manager", controllers),
    ):
        server.change("POST", "serviceaccounts", metadata={"name": "default"})
        yield server


def pods_of(api: ApiServer, release: str) -> list[Object]:
    return api.get(f"pods?labelSelector=app.kubernetes.io/name={release}")["items"]


# Replacing pods


def report(api: ApiServer, pod: str, state: Object, is_ready: bool = False) -> None:
    """Report the state of a pod's container, as soon as the pod exists."""
    eventually(lambda: api.get(f"pods/{pod}"), poll_seconds=0.2)
    container = {"name": "node", "ready": is_ready, "state": state}
    conditions = [{"type": "Ready", "status": str(is_ready)}]
    status = {"phase": "Running", "conditions": conditions, "containerStatuses": [container]}
    api.change("PATCH", f"pods/{pod}/status", status=status)


def test_the_script_replaces_crashing_pods_and_spares_a_voter_that_is_not_ready(
    api: ApiServer, tmp_path: Path
) -> None:
    """The disruption budget lets none of the three be evicted, neither by it nor by a drain."""
    api.deploy("shop")
    for number, state in enumerate([CRASHING, CRASHING, RUNNING]):
        report(api, f"shop-{number}", state)
    api.deploy("shop", memory="4Gi")
    log = tmp_path / "restart.log"

    def await_line(text: str) -> None:
        eventually(lambda: text in log.read_text(), what=log.read_text, poll_seconds=0.2)

    with running(
        ["sh", str(ROOT / "examples/kubernetes/restart.sh")],
        log,
        PATH=f"{Path(find_program('kubectl')).parent}:{os.environ['PATH']}",
        HOME=str(tmp_path),
        KUBECONFIG=str(api.folder / "kubeconfig"),
        RELEASE="shop",
    ) as script:
        await_line("old pods: shop-2; ready: 0 of 3")
        report(api, "shop-0", RUNNING, is_ready=True)
        report(api, "shop-1", CRASHING)
        await_line(
            "old pods: shop-2; ready: 1 of 3; waiting for shop-1 to start (CrashLoopBackOff); "
            "waiting for shop-2, which runs but is not ready"
        )
        eviction = '{"apiVersion": "policy/v1", "kind": "Eviction", "metadata": {"name": "shop-2"}}'
        assert api.request("POST", "pods/shop-2/eviction", eviction)[0] == 429

        report(api, "shop-1", RUNNING, is_ready=True)
        await_line("old pods: none; ready: 2 of 3; waiting for shop-2 to start")
        report(api, "shop-2", RUNNING, is_ready=True)
        assert script.wait(60) == 0, log.read_text()


# Placing pods


@pytest.mark.parametrize("zones", ["abc", ""], ids=["three zones", "no zones"])
def test_voters_share_neither_a_zone_nor_a_host(api: ApiServer, zones: str) -> None:
    """The first zone's hosts are the largest, so the scheduler would rather put all pods there."""
    pool = {"pool": f"pool{len(zones)}"}
    for number in range(9):
        name = f"{pool['pool']}-{number}"
        labels = {**pool, "kubernetes.io/hostname": name}
        if zones:
            labels["topology.kubernetes.io/zone"] = zones[number // 3]
        size = 64 if number < (3 if zones else 1) else 4
        room = {"cpu": str(size), "memory": f"{2 * size}Gi", "pods": "110"}
        host = {"name": name, "labels": labels}
        api.change("POST", "/api/v1/nodes", metadata=host, status={"allocatable": room})
    for number in range(3):
        volume = {
            "capacity": {"storage": "10Gi"},
            "accessModes": ["ReadWriteOnce"],
            "storageClassName": pool["pool"],
            "hostPath": {"path": "/unused"},
        }
        name = f"{pool['pool']}-{number}"
        api.change("POST", "/api/v1/persistentvolumes", metadata={"name": name}, spec=volume)

    # A host without a kubelet is tainted as not ready.
    values = {"nodeSelector": pool, "tolerations": [{"operator": "Exists"}]}
    api.deploy(pool["pool"], **values, storage={"className": pool["pool"]})

    def placed() -> list[int]:
        hosts = [pod["spec"].get("nodeName") for pod in pods_of(api, pool["pool"])]
        return [int(host[-1]) for host in hosts] if len(hosts) == 3 and all(hosts) else []

    with component(api, "kube-scheduler"):
        hosts = eventually(placed, poll_seconds=0.2)
    assert len({host // 3 if zones else host for host in hosts}) == 3


def test_the_manuals_rescue_pod_is_admitted_where_the_nodes_are(api: ApiServer) -> None:
    labels = {"pod-security.kubernetes.io/enforce": "restricted"}
    api.change("POST", "/api/v1/namespaces", metadata={"name": "strict", "labels": labels})
    namespace = "/api/v1/namespaces/strict"
    api.change("POST", f"{namespace}/serviceaccounts", metadata={"name": "default"})
    api.deploy("guarded", "--namespace=strict")
    eventually(lambda: api.get(f"{namespace}/pods/guarded-0"), poll_seconds=0.2)

    page = (ROOT / "examples/kubernetes/README.md").read_text()
    blocks = re.findall(r"(?s)```yaml\n(.*?)```", page)
    (manifest,) = [block for block in blocks if "kind: Pod\n" in block]
    api.change("POST", f"{namespace}/pods", **yaml.safe_load(manifest))
