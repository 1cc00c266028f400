"""Builds the image with podman and runs it. Needs podman and a local copy of the base image."""

import secrets
import shutil
import subprocess
from collections.abc import Iterator

import pytest

from pyraft_fast.client import Client
from tests.e2e.cluster import LOOPBACK, ROOT, WAIT_SECONDS, free_port
from tests.support.deployment import steps

pytestmark = [
    pytest.mark.long,
    pytest.mark.timeout(1800),
    pytest.mark.skipif(not shutil.which("podman"), reason="podman is not installed"),
]


def podman(*words: str) -> str:
    done = subprocess.run(["podman", *words], capture_output=True, text=True)
    assert done.returncode == 0, done.stdout[-3000:] + done.stderr[-3000:]
    return done.stdout.strip()


@pytest.fixture
def name() -> Iterator[str]:
    """The name of a new image. A container and a volume of that name are removed with it."""
    base = dict(steps())["FROM"]
    if subprocess.run(["podman", "image", "exists", base]).returncode:
        pytest.skip(f"the base image is missing; run `podman pull {base}`")
    name = f"pyraft-fast-test-{secrets.token_hex(4)}"
    podman("build", "--pull=never", "--layers=false", "--network=host", "-t", name, str(ROOT))
    yield name
    podman("rmi", "--force", name)
    subprocess.run(["podman", "volume", "rm", name], capture_output=True)


def test_a_new_container_finds_the_data_in_its_volume(name: str) -> None:
    address = f"{LOOPBACK}:{free_port()}"
    options = ("--detach", "--network=host", "--name", name, "--volume", f"{name}:/data")
    for starts in (1, 2):
        podman("run", *options, name, "-i", "1", "-a", address)
        with Client(address, timeout=WAIT_SECONDS) as client:
            assert client.command("INCR", "starts") == starts
        assert podman("exec", name, "id", "-un") == "raft"
        podman("stop", "--time", str(int(WAIT_SECONDS)), name)
        assert podman("wait", name) == "0", "SIGTERM stops the node cleanly"
        podman("rm", name)
