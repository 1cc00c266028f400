"""Libraries that use scripts keep their promises with 50 clients at once, as they do on Valkey.

Commands then share log entries, which no test with one client can show.
"""

import json
import os
import subprocess

import pytest

from tests.e2e.cluster import PATIENT, cluster
from tests.libraries.servers import HERE, INSTALLED, PYTHON, Valkey

IN_PYTHON = [PYTHON, HERE / "programs/under_load.py"]
IN_NODE = ["node", HERE / "programs/under_load.js"]

# The clients make 500 calls.
LIMITED = {"allowed": 100}
EXCLUSIVE = {"count": 500}
EACH_ONCE = {"jobs": 500, "runs": 500}
PROMISES = {
    "limits": (IN_PYTHON, LIMITED),
    "throttled-py": (IN_PYTHON, LIMITED),
    "sliding-window-rate-limiter": (IN_NODE, LIMITED),
    "rate-limiter-flexible": (IN_NODE, LIMITED),
    "redis-py": (IN_PYTHON, EXCLUSIVE),
    "python-redis-lock": (IN_PYTHON, EXCLUSIVE),
    "pottery": (IN_PYTHON, EXCLUSIVE),
    "redis-semaphore": (IN_NODE, {"most_holders": 5}),
    "dramatiq": (IN_PYTHON, EACH_ONCE),
    "bullmq": (IN_NODE, EACH_ONCE),
}


@pytest.fixture(params=["valkey", "three nodes"])
def ports(request, tmp_path):
    if request.param == "valkey":
        with Valkey(tmp_path) as valkey:
            yield [valkey.port]
    else:
        with cluster(tmp_path, 3, *PATIENT) as nodes:
            yield [node.port for node in nodes.nodes]


@pytest.mark.parametrize("library", PROMISES)
def test_a_library_keeps_its_promise(library, ports):
    program, promise = PROMISES[library]
    variables = {"PORTS": ",".join(map(str, ports)), "NODE_PATH": str(INSTALLED / "node_modules")}
    done = subprocess.run(
        [*program, library], env=os.environ | variables, capture_output=True, text=True, timeout=240
    )
    assert done.returncode == 0, done.stderr
    assert json.loads(done.stdout) == promise
