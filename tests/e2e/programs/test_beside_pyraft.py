"""Each public method has the result and the effect that it has in the real pyraft."""

import json
import os
import shutil
import subprocess
import sys
from pathlib import Path

from tests.e2e.cluster import ROOT, free_port

PROBE = Path(__file__).with_name("pyraft_probe.py")
# pyraft's own implementation of Raft, which programs do not call.
INTERNAL = {
    "append_entry", "apply_loop", "do_candidate", "do_follower", "do_leader", "handle_ack",
    "handle_request", "leader_election", "process_install_snapshot", "process_raft_accept",
    "raft_connect", "raft_listen", "select_peer_req", "set_leader",
}  # fmt: skip
# As (pyraft, ours). Programs may rely on ours, so they stay, and docs/from-pyraft.md lists them.
DIFFERENCES = {
    "check_ttl missing": ("None", "True"),
    "check_ttl lasting": ("None", "True"),
    "check_ttl expiring": ("None", "True"),
    "checkpoint": ("NoneType", "str"),
    "del_node": (None, False),
    "join": (None, True),
    "Future.set": (None, True),
    "propose fail": ("an exception", "raises RaftException"),
    "request_async fail": ("an exception", "raises RaftException"),
    "Future.get timeout": (None, "raises RaftException"),
    "load missing": (False, "raises RaftException"),
    "request_async read": ("str", "Future"),
    "intcast": ([7, 7, None, None, None], [7, 7, -7, None, None]),
}


def probe(package, location, folder):
    folder.mkdir()
    output = subprocess.check_output(
        [sys.executable, shutil.copy(PROBE, folder), package, str(free_port()), str(free_port())],
        cwd=folder,
        env={**os.environ, "PYTHONPATH": str(location)},
        timeout=120,
    )
    return json.loads(output.splitlines()[-1])


def test_methods_differ_only_as_the_manual_says(tmp_path):
    library = tmp_path / "library"
    install = [sys.executable, "-m", "pip", "install", "--quiet", "--no-deps", "pyraft==1.0.0"]
    subprocess.run([*install, "--target", library], check=True)
    theirs = probe("pyraft", library, tmp_path / "theirs")
    ours = probe("pyraft_fast", ROOT, tmp_path / "ours")["seen"]

    pairs = {name: (result, ours[name]) for name, result in theirs["seen"].items()}
    assert {name: pair for name, pair in pairs.items() if pair[0] != pair[1]} == DIFFERENCES
    assert set(theirs["methods"]) - {name.split()[0].rstrip(":") for name in pairs} == INTERNAL
    manual = (ROOT / "docs/from-pyraft.md").read_text()
    assert all(f"`{name.split()[0]}`" in manual for name in DIFFERENCES)
