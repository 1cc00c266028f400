"""The files for systemd, Compose, Kubernetes and Helm start nodes with consistent settings."""

import argparse
import json
import re
import shlex
import shutil
import subprocess
import sys
from pathlib import Path
from string import Template
from typing import Any

import pytest
import yaml

from pyraft_fast import raft
from pyraft_fast._base.limits import GROUPS_MAX, LOG_CACHE_BYTES_MAX, MEMBERS_MAX, MIB, RING_BYTES
from pyraft_fast._config.settings import Settings, memory
from pyraft_fast._security.files import check_files
from pyraft_fast._server.process.protected_mode import check_closed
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


# Stands in for `python3 -m venv` and `pip install`, which would take minutes.
PYTHON = f"""#!/bin/sh
[ "$1" = -m ] || exec {sys.executable} "$@"
mkdir -p "$3/bin" && ln -s /bin/true "$3/bin/pip"
"""


def test_the_script_installs_three_nodes_with_one_secret_and_password(tmp_path: Path) -> None:
    for name, text in {"python3": PYTHON, "systemctl": "#!/bin/sh\n"}.items():
        (tmp_path / name).write_text(text)
        (tmp_path / name).chmod(0o755)
    (line,) = re.findall(
        r"^sh (.*install\.sh.*)$", (SYSTEMD / "README.md").read_text(), re.MULTILINE
    )
    script, _, *hosts = line.split()

    def install(nid: str) -> subprocess.CompletedProcess[str]:
        env = {"PATH": f"{tmp_path}:/bin", "DESTDIR": str(tmp_path / nid)}
        command = ["sh", script, nid, *hosts]
        return subprocess.run(command, cwd=ROOT, env=env, capture_output=True, text=True)

    first, second = (tmp_path / nid / "etc/pyraft-fast" for nid in "12")
    assert "scp 10.0.0.1:/etc/pyraft-fast/cluster-secret" in install("2").stderr
    assert install("1").returncode == 0
    for name in ("cluster-secret", "password"):
        assert (first / name).stat().st_mode & 0o777 == 0o600
        shutil.copy(first / name, second)
    assert install("2").returncode == 0
    assert "has a node already" in install("2").stderr

    (command,) = unit()["ExecStart"]
    flags = (second / "node.conf").read_text().removeprefix("FLAGS=")
    values = {"STATE_DIRECTORY": tmp_path, "CREDENTIALS_DIRECTORY": second, "FLAGS": flags}
    settings = read(Template(command).substitute(values).partition(" ")[2])
    assert (settings.nid, settings.addr) == ("2", "10.0.0.2:5010")
    assert settings.others == [("1", "10.0.0.1:5010"), ("3", "10.0.0.3:5010")]
    assert settings.password == (first / "password").read_text().strip()
    assert check_closed(settings, lets_in=False) == check_files(settings) == []
    assert [one.partition(":")[0] for one in unit()["LoadCredential"]] == [
        "cluster-secret",
        "password",
    ]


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
    """This needs no Helm. tests/e2e/deploying/test_helm.py compares the whole manifests."""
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
    nodes = {
        name: read(one["command"]) for name, one in file["services"].items() if "command" in one
    }
    assert len(nodes) == 3
    everybody = {(one.nid, one.addr) for one in nodes.values()}
    for name, settings in nodes.items():
        assert settings.addr == f"{name}:5010"
        assert {*settings.others, (settings.nid, settings.addr)} == everybody
    volumes = [one["volumes"][0].split(":") for one in file["services"].values()]
    assert sorted(name for name, _ in volumes) == sorted(file["volumes"])
    assert {folder for _, folder in volumes} == {"/data"}  # as in the Dockerfile
    assert (COMPOSE.parent / file["x-node"]["build"] / "Dockerfile").exists()
    assert not any("image" in one for one in file["services"].values()), "their builds collide"
