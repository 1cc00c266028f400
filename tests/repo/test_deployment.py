"""The files for systemd, Compose, Kubernetes and Helm start nodes with consistent settings."""

import argparse
import json
import re
import shlex
import shutil
import subprocess
from pathlib import Path
from typing import Any

import pytest
import yaml

from pyraft_fast import raft
from pyraft_fast._base.limits import GROUPS_MAX, LOG_CACHE_BYTES_MAX, MEMBERS_MAX, MIB, RING_BYTES
from pyraft_fast._config.settings import Settings, memory
from tests import ROOT
from tests.support.deployment import SYSTEMD, unit

COMPOSE = ROOT / "examples" / "compose" / "compose.yaml"


def read(command: str) -> Settings:
    """The settings of a node that is started with these flags."""
    args = raft.parse_default_args(argparse.ArgumentParser(), shlex.split(command))
    return Settings(args.nid, args.addr, args.ensemble_map, **raft.settings_of(args))


@pytest.mark.parametrize("name", ["pyraft-fast.service", "pyraft-fast-archive.service"])
def test_systemd_understands_the_unit(tmp_path: Path, name: str) -> None:
    if shutil.which("systemd-analyze") is None:
        pytest.skip("systemd is not here")
    text = (SYSTEMD / name).read_text()
    path = tmp_path / name
    path.write_text(text.replace("/opt/pyraft-fast/bin/pyraft-fast", "/bin/true"))
    command = ["systemd-analyze", "verify", str(path)]
    done = subprocess.run(command, capture_output=True, text=True, timeout=60)
    assert (done.returncode, done.stderr) == (0, "")


def test_the_unit_starts_one_of_three_nodes() -> None:
    (line,) = re.findall(r"^FLAGS=(.*)$", (SYSTEMD / "node.conf").read_text(), re.MULTILINE)
    settings = read(line)
    assert [nid for nid, _ in settings.others] == ["2", "3"]
    (command,) = unit()["ExecStart"]
    assert command.split()[0].endswith("/pyraft-fast")
    assert command.endswith("$FLAGS")


def test_the_unit_restarts_a_node_that_sighup_has_stopped() -> None:
    assert unit()["Restart"] == ["always"]  # the node exits with status 0


def test_the_unit_outlasts_a_busy_port_and_a_killed_snapshot() -> None:
    assert unit()["StartLimitIntervalSec"] == ["0"]
    assert unit()["OOMPolicy"] == ["continue"]


KUBECTL = """#!/bin/sh
case $* in
  "exec ${RELEASE:-pyraft-fast}-1"*) echo $VOTERS ;;
  exec*) exit 1 ;;
  *spec.replicas*) echo 3 ;;
  *updateRevision*) echo new ;;
  "get pods"*)
    [ -e evicted ] && revision=new || revision=old
    for number in 0 1 2; do echo "pod-$number $revision <none> True noon <none>"; done ;;
  create*) cat >evicted ;;
esac
"""


@pytest.mark.parametrize("release", ["", "shop"])
@pytest.mark.parametrize(("voters", "evicts"), [(3, True), (5, False), (0, True)])
def test_no_pod_is_evicted_while_voters_lack_pods(
    tmp_path: Path, voters: int, evicts: bool, release: str
) -> None:
    for name, text in {"kubectl": KUBECTL, "sleep": "#!/bin/sh\n"}.items():
        (tmp_path / name).write_text(text)
        (tmp_path / name).chmod(0o755)
    env = {"PATH": f"{tmp_path}:/bin", "VOTERS": str(voters), "RELEASE": release}
    done = subprocess.run(["sh", ROOT / "examples/kubernetes/restart.sh"], cwd=tmp_path, env=env)
    assert (done.returncode == 0) == (tmp_path / "evicted").exists() == evicts


def test_pods_are_replaced_only_by_eviction_and_have_room_for_snapshots() -> None:
    spec = yaml.safe_load((ROOT / "examples/kubernetes/statefulset.yaml").read_text())["spec"]
    assert spec["updateStrategy"] == {"type": "OnDelete"}
    (container,) = spec["template"]["spec"]["containers"]
    flags = dict(flag.split("=", 1) for flag in container["args"])
    limit = memory(container["resources"]["limits"]["memory"])
    uncounted = 70 * MIB + LOG_CACHE_BYTES_MAX + RING_BYTES  # an empty node, and what it fills
    assert 0 < 2 * memory(flags["--maxmemory"]) <= limit - uncounted


def test_the_charts_values_are_those_of_the_stateful_set() -> None:
    """This needs no Helm. tests/e2e/test_helm.py compares the whole manifests."""
    values = yaml.safe_load((ROOT / "examples/helm/values.yaml").read_text())
    spec = yaml.safe_load((ROOT / "examples/kubernetes/statefulset.yaml").read_text())["spec"]
    (container,) = spec["template"]["spec"]["containers"]
    (claim,) = spec["volumeClaimTemplates"]
    assert spec["replicas"] == values["replicas"]
    assert container["resources"]["requests"] == {"cpu": values["cpu"], "memory": values["memory"]}
    assert claim["spec"]["resources"]["requests"]["storage"] == values["storage"]["size"]


def test_the_charts_schema_has_the_limits_of_a_cluster() -> None:
    schema = json.loads((ROOT / "examples/helm/values.schema.json").read_text())
    assert schema["properties"]["replicas"]["maximum"] == MEMBERS_MAX
    assert schema["properties"]["groups"]["maximum"] == GROUPS_MAX


def test_three_nodes_of_compose_know_each_other() -> None:
    file: dict[str, Any] = yaml.safe_load(COMPOSE.read_text())
    nodes = {name: read(one["command"]) for name, one in file["services"].items()}
    assert len(nodes) == 3
    everybody = {(one.nid, one.addr) for one in nodes.values()}
    for name, settings in nodes.items():
        assert settings.addr == f"{name}:5010"
        assert {*settings.others, (settings.nid, settings.addr)} == everybody
    volumes = [volume.split(":") for one in file["services"].values() for volume in one["volumes"]]
    assert sorted(name for name, _ in volumes) == sorted(file["volumes"])
    assert {folder for _, folder in volumes} == {"/data"}  # as in the Dockerfile
    assert (COMPOSE.parent / file["x-node"]["build"] / "Dockerfile").exists()
    assert not any("image" in one for one in file["services"].values()), "their builds collide"
