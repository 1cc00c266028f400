"""The chart in examples/helm: its manifests, its refusals, and the life of its clusters."""

import base64
import contextlib
import os
import shutil
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

import pytest
import yaml

from pyraft_fast.client import Client
from tests import ROOT
from tests.e2e.cluster import PATIENT, eventually, free_port
from tests.e2e.helm import CHART, ApiServer, HelmError, Object, api_server, run_helm
from tests.e2e.local_pods import LocalPods, http_status

pytestmark = pytest.mark.long

PASSWORD = "word"
COMMON = {"existingSecret": "logins", "extraArgs": PATIENT}
Releases = Callable[[str], LocalPods]


# Manifests


def by_name(text: str) -> dict[str, Object]:
    documents = filter(None, yaml.safe_load_all(text))
    return {f"{one['kind']}/{one['metadata']['name']}": one for one in documents}


def container_of(stateful_set: Object) -> Object:
    return stateful_set["spec"]["template"]["spec"]["containers"][0]


def test_the_defaults_equal_the_plain_manifests(tmp_path: Path) -> None:
    folder = ROOT / "examples" / "kubernetes"
    listing = yaml.safe_load((folder / "kustomization.yaml").read_text())
    plain = by_name("---\n".join((folder / name).read_text() for name in listing["resources"]))
    (image,) = listing["images"]
    container_of(plain["StatefulSet/pyraft-fast"])["image"] = "{newName}:{newTag}".format(**image)
    assert by_name(run_helm(tmp_path, "template", "pyraft-fast", CHART)) == plain
    run_helm(tmp_path, "lint", "--strict", CHART)


@pytest.mark.parametrize(
    ("setting", "message"),
    [
        ("replica=5", "schema"),
        ("replicas=0", "schema"),
        ("memory=2gb", "schema"),
        ("memory=128Mi", "at least 192Mi"),
        ("memory=512Mi,groups=3", "at least 624Mi"),
        ("backup.keep=0", "schema"),
        ("enabled=false", "needs `condition: pyraft-fast.enabled`"),
        ("restore.path=a", "schema"),
        ("restore.file=a", "needs restore.existingClaim"),
        ("restore.existingClaim=b", "needs restore.file"),
        ("restore.file=a,restore.existingClaim=b", "rather than `helm template`"),
    ],
)
def test_wrong_values_are_refused(tmp_path: Path, setting: str, message: str) -> None:
    with pytest.raises(HelmError, match=message):
        run_helm(tmp_path, "template", "shop", CHART, "--set", setting)


def test_each_group_gets_memory_open_ports_and_a_scrape(tmp_path: Path) -> None:
    values = {"groups": 3, "memory": "3Gi", "serviceMonitor": {"enabled": True}}
    found = by_name(run_helm(tmp_path, "template", "shop", CHART, **values))
    container = container_of(found["StatefulSet/shop"])
    assert "--maxmemory=424mb" in container["args"]

    ports = {port["name"]: port["containerPort"] for port in container["ports"]}
    anyone, nodes = found["NetworkPolicy/shop"]["spec"]["ingress"]
    assert {ports[one["port"]] for one in anyone["ports"]} == {5010, 5012, 5014, 8080, 8082, 8084}
    assert {ports[one["port"]] for one in nodes["ports"]} == {5011, 5013, 5015}

    service, monitor = found["Service/shop-metrics"], found["ServiceMonitor/shop"]["spec"]
    assert monitor["selector"]["matchLabels"] == service["metadata"]["labels"]
    ports = {port["name"]: port["port"] for port in service["spec"]["ports"]}
    assert [ports[one["port"]] for one in monitor["endpoints"]] == [8080, 8082, 8084]
    user = monitor["endpoints"][0]["basicAuth"]["username"]
    assert base64.b64decode(found[f"Secret/{user['name']}"]["data"][user["key"]]) == b"default"


def test_the_manifests_for_groups_have_the_charts_memory_limit(tmp_path: Path) -> None:
    patches = (ROOT / "examples/kubernetes-groups/kustomization.yaml").read_text()
    found = by_name(run_helm(tmp_path, "template", "shop", CHART, groups=3))
    (limit,) = [
        one for one in container_of(found["StatefulSet/shop"])["args"] if "maxmemory=" in one
    ]
    assert limit in patches


def test_a_subchart_has_a_name_of_its_own_and_can_be_turned_off(tmp_path: Path) -> None:
    parent = tmp_path / "parent"
    shutil.copytree(CHART, parent / "charts" / "pyraft-fast")
    needs = [{"name": "pyraft-fast", "version": "*", "condition": "pyraft-fast.enabled"}]
    chart = {"apiVersion": "v2", "name": "shop", "version": "1.0.0", "dependencies": needs}
    (parent / "Chart.yaml").write_text(yaml.safe_dump(chart))
    features = {"backup": {"existingClaim": "backups"}, "serviceMonitor": {"enabled": True}}

    def render(**values: Any) -> dict[str, Object]:
        given = {"pyraft-fast": features | values, "global": {"imagePullSecrets": ["registry"]}}
        return by_name(run_helm(tmp_path, "template", "shop", str(parent), **given))

    assert render(enabled=False) == {}
    alone = run_helm(tmp_path, "template", "db", CHART, imagePullSecrets=["registry"], **features)
    assert render(enabled=True, fullnameOverride="db") == by_name(alone)
    assert by_name(alone)["StatefulSet/db"]["spec"]["template"]["spec"]["imagePullSecrets"]


# Upgrades


@pytest.fixture(scope="module")
def api(tmp_path_factory: pytest.TempPathFactory) -> Iterator[ApiServer]:
    with api_server(tmp_path_factory.mktemp("kubernetes")) as server:
        logins = {"password": PASSWORD, "cluster-secret": "0123456789abcdef" * 3, "other": "key"}
        server.change("POST", "secrets", metadata={"name": "logins"}, stringData=logins)
        server.add_claim("backups")
        yield server


def test_an_upgrade_does_not_undo_manual_scaling(api: ApiServer) -> None:
    values = {"storage": {"className": "fast"}, "image": {"pullSecrets": ["registry"]}, "cpu": 2}
    api.deploy("scaled", **values)
    api.change("PATCH", "statefulsets/scaled/scale", spec={"replicas": 5})
    with pytest.raises(HelmError, match="for 5 nodes, but replicas is 3"):
        api.deploy("scaled", **values)
    api.deploy("scaled", **values, replicas=5)
    api.deploy("scaled", "--force-conflicts", **values, replicas=7)


def test_placement_and_metadata_reach_nodes_and_jobs(api: ApiServer) -> None:
    placement = {
        "nodeSelector": {"disk": "ssd"},
        "tolerations": [{"key": "database", "operator": "Exists"}],
        "priorityClassName": "high",
    }
    term = {"matchExpressions": [{"key": "spot", "operator": "DoesNotExist"}]}
    required = "requiredDuringSchedulingIgnoredDuringExecution"
    hosts = {required: {"nodeSelectorTerms": [term]}}
    apart = {required: [{"topologyKey": "rack", "labelSelector": {"matchLabels": {"a": "b"}}}]}
    spread = {"maxSkew": 1, "topologyKey": "rack", "whenUnsatisfiable": "DoNotSchedule"}
    api.deploy("placed")  # all of these can be added to a running cluster
    api.deploy(
        "placed",
        **placement,
        affinity={"nodeAffinity": hosts, "podAntiAffinity": apart},
        topologySpreadConstraints=[spread],
        image={"pullSecrets": ["first"]},
        imagePullSecrets=[{"name": "first"}, {"name": "second"}],
        commonLabels={"team": "shop", "app.kubernetes.io/name": "other"},
        commonAnnotations={"owner": "ann"},
        podLabels={"tier": "data"},
        podAnnotations={"mesh": "off"},
        serviceAnnotations={"internal": "true"},
        backup={"existingClaim": "backups"},
    )
    nodes = api.get("statefulsets/placed")["spec"]["template"]
    job = api.get("cronjobs/placed-backup")["spec"]["jobTemplate"]["spec"]["template"]
    for pod in (nodes["spec"], job["spec"]):
        assert {field: pod[field] for field in placement} == placement
        assert pod["affinity"]["nodeAffinity"] == hosts
        assert pod["imagePullSecrets"] == [{"name": "first"}, {"name": "second"}]

    name = {"app.kubernetes.io/name": "placed"}
    assert nodes["metadata"]["labels"] == {**name, "team": "shop", "tier": "data"}
    assert nodes["metadata"]["annotations"] == {"owner": "ann", "mesh": "off"}
    assert job["metadata"]["labels"] == {"app.kubernetes.io/name": "placed-backup", "team": "shop"}
    service = api.get("services/placed")["metadata"]
    assert (service["labels"]["team"], service["annotations"]["internal"]) == ("shop", "true")
    selector = {"labelSelector": {"matchLabels": name}}
    assert nodes["spec"]["topologySpreadConstraints"] == [spread | selector]
    assert len(nodes["spec"]["affinity"]["podAntiAffinity"]) == 2, "the zones still count"


def test_an_upgrade_says_when_it_changes_the_memory_limit(api: ApiServer) -> None:
    api.deploy("limited")
    assert "--maxmemory" not in api.deploy("limited", cpu=1)
    assert "changes to --maxmemory=48mb" in api.deploy("limited", memory="256Mi")


def test_a_new_name_does_not_silently_start_an_empty_cluster(api: ApiServer) -> None:
    api.deploy("renamed", fullnameOverride="renamed-db")
    api.deploy("renamed", fullnameOverride="renamed-db", cpu=1)
    with pytest.raises(HelmError, match="has the cluster renamed-db, but the name is now renamed"):
        api.deploy("renamed")


def test_a_confirmation_allows_only_one_upgrade(api: ApiServer) -> None:
    api.deploy("shrunk", replicas=5)
    api.deploy("shrunk", replicas=4, confirmRevision=2)
    with pytest.raises(HelmError, match="confirmRevision=3"):
        api.deploy("shrunk", replicas=3, confirmRevision=2)
    assert api.get("statefulsets/shrunk")["spec"]["replicas"] == 4


def test_an_install_makes_a_missing_secret_and_nothing_replaces_one(api: ApiServer) -> None:
    api.deploy("fresh")
    made = api.get("secrets/fresh")["data"]
    assert made.keys() == {"password", "cluster-secret"}
    assert all(len(base64.b64decode(value)) >= 32 for value in made.values())
    api.deploy("fresh", cpu=1)
    run_helm(api.folder, "uninstall", "fresh")
    api.deploy("fresh")
    assert api.get("secrets/fresh")["data"] == made


def test_prometheus_uses_tls_if_the_nodes_do(tmp_path: Path) -> None:
    values = {"tls": {"existingSecret": "tls"}, "serviceMonitor": {"enabled": True}}
    found = by_name(run_helm(tmp_path, "template", "shop", CHART, **values))
    (endpoint,) = found["ServiceMonitor/shop"]["spec"]["endpoints"]
    assert endpoint["scheme"] == "https"
    assert endpoint["tlsConfig"]["serverName"] == "shop-0.shop-nodes.default.svc"


def test_a_change_of_groups_or_tls_needs_a_confirmation(api: ApiServer) -> None:
    api.deploy("changed", groups=2, tls={"existingSecret": "tls"})
    with pytest.raises(HelmError, match=r"from 2 to 1.*TLS is switched"):
        api.deploy("changed")
    with pytest.raises(HelmError, match=r"from 2 to 4.*170mb\. If"):
        api.deploy("changed", groups=4, tls={"existingSecret": "tls"})
    api.deploy("changed", groups=2, tls={"existingSecret": "renewed"})


def test_an_install_respects_the_volumes_of_an_earlier_release(api: ApiServer) -> None:
    api.add_claim("data-again-4")
    api.add_claim("data-again-7-0")  # belongs to the release again-7
    with pytest.raises(HelmError, match="for 5 nodes"):
        api.deploy("again")
    backup = {"existingClaim": "backups", "file": "old.backup"}
    with pytest.raises(HelmError, match="already has volumes"):
        api.deploy("again", replicas=5, restore=backup)
    api.deploy("again", replicas=5)
    with pytest.raises(HelmError, match="an upgrade cannot restore"):
        api.deploy("again", replicas=5, restore=backup)


# Running clusters


@pytest.fixture
def releases(api: ApiServer, tmp_path: Path) -> Iterator[Releases]:
    with contextlib.ExitStack() as stack:
        yield lambda name: stack.enter_context(contextlib.closing(LocalPods(api, name, tmp_path)))


def connect(pods: LocalPods, **options: Any) -> Client:
    address = ",".join(node.addr for node in pods.nodes.values())
    return Client(address, password=PASSWORD, timeout=60, **options)


def count(pods: LocalPods, **options: Any) -> int:
    """Increment twenty counters in different slots, and return the value that they all have."""
    with connect(pods, **options) as client:
        (value,) = {client.command("incr", f"counter:{number}") for number in range(20)}
    return value


def await_voters(pods: LocalPods, voters: int) -> None:
    pods.reconcile()
    with pods.nodes[0].client(password=PASSWORD) as client:
        eventually(lambda: str(client.info("raft")["raft_voters"]).count(pods.release) == voters)


def await_two_groups(pods: LocalPods, **options: Any) -> None:
    """Wait until group 1 has keys. Pods are ready earlier, while group 0 still has all slots."""
    with connect(pods, **options) as client:
        eventually(lambda: client.groups() == [0, 1], poll_seconds=0.2)
    with connect(pods, group=1, **options) as client:
        eventually(lambda: client.command("dbsize"), poll_seconds=0.2)


def backup_job(pods: LocalPods) -> Object:
    return pods.api.get(f"cronjobs/{pods.release}-backup")["spec"]["jobTemplate"]


def back_up(pods: LocalPods) -> Path:
    """Run the CronJob once, and return the file that its log names."""
    done = pods.run_job(backup_job(pods))
    assert done.returncode == 0, done.stderr
    return pods.folder / "backups" / pods.release / done.stdout.partition(":")[0]


def restoring(backup: Path) -> Object:
    return {"existingClaim": "backups", "file": f"{backup.parent.name}/{backup.name}"}


def install_with_job(pods: LocalPods, **values: Any) -> None:
    """Install a release, run its restore job, and report the result as a controller would."""
    api, path = pods.api, f"jobs/{pods.release}-restore"
    with ThreadPoolExecutor() as pool:
        helm = pool.submit(api.deploy, pods.release, "--timeout=2m", **values)
        job = eventually(lambda: helm.result() if helm.done() else api.get(path), poll_seconds=0.2)
        done = pods.run_job(job)
        assert not api.get(f"statefulsets/{pods.release}"), "nodes must wait for the job"

        now = job["metadata"]["creationTimestamp"]
        if done.returncode == 0:
            status, kinds = {"completionTime": now}, ["SuccessCriteriaMet", "Complete"]
        else:
            status, kinds = {"failed": 1}, ["FailureTarget", "Failed"]
        conditions = [{"type": kind, "status": "True", "message": done.stderr} for kind in kinds]
        status |= {"startTime": now, "conditions": conditions}
        api.change("PATCH", f"{path}/status", status=status)
        helm.result()


def test_data_outlast_scaling_an_update_and_a_restore(api: ApiServer, releases: Releases) -> None:
    shop, values = releases("shop"), {**COMMON, "backup": {"existingClaim": "backups"}}
    api.deploy("shop", **values)
    await_voters(shop, 3)
    assert count(shop) == 1

    values["replicas"] = 5
    api.deploy("shop", **values)
    await_voters(shop, 5)
    assert count(shop) == 2

    api.deploy("shop", **values, memory="4Gi")
    for ordinal in range(5):
        shop.stop(ordinal)
        assert count(shop) == 3 + ordinal
        shop.reconcile()
        with shop.nodes[ordinal].client(password=PASSWORD) as client:
            assert client.info("memory")["maxmemory"] == 1968 * 1024**2

    values["restore"] = restoring(back_up(shop))
    assert count(shop) == 8  # too late for the backup
    shop.close()
    run_helm(api.folder, "uninstall", "shop")

    restored = releases("restored")
    install_with_job(restored, **values)
    await_voters(restored, 5)
    assert count(restored) == 8


def test_a_restore_happens_exactly_once(api: ApiServer, releases: Releases) -> None:
    source, copy = releases("source"), releases("copy")
    values = {**COMMON, "backup": {"existingClaim": "backups"}}
    api.deploy("source", **values, replicas=1)
    source.reconcile()
    assert count(source) == 1
    values |= {"replicas": 4, "restore": restoring(back_up(source))}
    source.close()

    # The restored pod is scheduled last. The others must not found an empty cluster meanwhile.
    install_with_job(copy, **values)
    copy.start([1, 2, 3])
    eventually(lambda: "3 of 4 nodes are up" in copy.nodes[1].text(), what=copy.nodes[1].text)
    copy.close()  # without DNS, only a restart tells them of another pod
    await_voters(copy, 4)
    assert count(copy) == 2

    # `restore` stays set through an upgrade and a restart, in which the first pod loses its volume.
    api.deploy("copy", **values, memory="4Gi")
    volume = copy.nodes[0].folder
    copy.stop(0, 1, 2, 3)
    shutil.rmtree(volume)
    await_voters(copy, 4)
    assert count(copy) == 3

    del values["restore"]
    api.deploy("copy", **values)
    run_helm(api.folder, "uninstall", "copy")
    for claim in ("data-copy-0", "backups"):
        assert "deletionTimestamp" not in api.get(f"persistentvolumeclaims/{claim}")["metadata"]


def test_a_failed_restore_starts_no_empty_cluster(api: ApiServer, releases: Releases) -> None:
    restore = {"existingClaim": "backups", "file": "misspelt.backup"}
    with pytest.raises(HelmError, match="failed pre-install"):
        install_with_job(releases("failed"), restore=restore)
    with pytest.raises(HelmError, match="an upgrade cannot restore"):
        api.deploy("failed", restore=restore)
    assert not api.get("statefulsets/failed")


@pytest.mark.parametrize("groups", [1, 2])
def test_only_a_good_backup_of_the_same_cluster_replaces_another(
    api: ApiServer, releases: Releases, groups: int
) -> None:
    pods = releases(f"kept{groups}")
    values = {**COMMON, "replicas": 1, "groups": groups}
    api.deploy(pods.release, **values, backup={"existingClaim": "backups", "keep": 2})
    pods.reconcile()
    count(pods)
    first = back_up(pods)
    folder = first.parent
    by_hand = first.rename(folder / "before-migration.backup")
    old = [folder / f"2020-01-0{day}T030000Z.backup" for day in (1, 2, 3)]
    leftover = folder / "2020-01-04T030000Z.backup.tmp"
    for path in [*old, leftover]:
        shutil.copy(by_hand, path)
        os.utime(path, (0, 0))

    volume = pods.nodes[0].folder
    pods.stop(0)
    assert pods.run_job(backup_job(pods)).returncode == 1
    assert set(folder.iterdir()) == {by_hand, *old}

    pods.reconcile()
    kept = {by_hand, old[-1], back_up(pods)}
    assert set(folder.iterdir()) == kept

    pods.stop(0)
    shutil.rmtree(volume)
    pods.reconcile()
    assert count(pods) == 1
    kept.add(back_up(pods))
    assert set(folder.iterdir()) == kept


def test_a_program_with_groups_and_tls_is_restored(api: ApiServer, releases: Releases) -> None:
    paths = [*api.authority.sign("node"), api.authority.file]
    files = zip(["tls.crt", "tls.key", "ca.crt"], paths, strict=True)
    secret = {name: Path(path).read_text() for name, path in files}
    api.change("POST", "secrets", metadata={"name": "tls"}, stringData=secret)
    tls = api.authority.context("client")
    values = {
        **COMMON,
        "command": ["python", str(ROOT / "examples" / "cas.py")],
        "groups": 2,
        "tls": {"existingSecret": "tls"},
        "backup": {"existingClaim": "backups"},
        "operator": {"user": "operator", "passwordKey": "other"},
    }
    first, second = releases("first"), releases("second")
    api.deploy("first", **values)
    first.reconcile()
    assert count(first, tls=tls) == 1
    with connect(first, tls=tls) as client:
        assert client.command("cas", "owner", "none", "ann") == "none"
        rules = ["~*", "+@admin", "+@connection", "+info"]
        client.command("acl", "setuser", "operator", "on", ">key", *rules)
    await_two_groups(first, tls=tls)
    backup = back_up(first)
    first.stop(0, 1, 2)

    install_with_job(second, **values, restore=restoring(backup))
    second.reconcile()
    await_two_groups(second, tls=tls)
    assert count(second, tls=tls) == 2
    with connect(second, tls=tls) as client:
        assert client.command("cas", "owner", "none", "bob") == "ann"
    assert (second.nodes[0].folder / "group-1").is_dir()


def test_a_web_server_gets_the_flags_in_a_variable(api: ApiServer, releases: Releases) -> None:
    pods, port = releases("web"), free_port()
    command = ["sh", "-c", f'NODE="$*" exec uvicorn orders:app --port {port}', "sh"]
    env = [{"name": "UVICORN_APP_DIR", "value": str(ROOT / "examples")}]
    api.deploy("web", **COMMON, replicas=1, command=command, env=env)
    pods.reconcile()
    eventually(lambda: http_status(port, "/orders/a") == 200, what=pods.nodes[0].text)
    assert any(pods.nodes[0].folder.iterdir())
