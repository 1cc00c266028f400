"""A node whose files are on a small volume frees space in time."""

import os
import re
import subprocess

import pytest
import redis

from tests.e2e.cluster import Node, eventually

# Mounts a private volume, then runs the program in the remaining arguments.
VOLUME = 'mount -t tmpfs -o size="$1" none "$2" && shift 2 && exec "$@"'


def launcher(*words: str) -> list[str]:
    root = [] if os.geteuid() == 0 else ["-r"]
    own = ["unshare", *root, "-m", "--propagation", "private"]
    return [*own, "sh", "-c", VOLUME, "sh", *words]


def written(pipe: redis.client.Pipeline) -> bool:
    """Whether a pipeline succeeded. It is kept for a retry, as a full disk may cause timeouts."""
    stack = list(pipe.command_stack)
    answers = pipe.execute(raise_on_error=False)
    pipe.command_stack = stack
    errors = [answer for answer in answers if isinstance(answer, redis.ResponseError)]
    assert all(str(error).startswith(("UNCERTAIN", "TRYAGAIN")) for error in errors), errors
    return not errors


@pytest.mark.parametrize(("megabytes", "size", "times"), [(60, 1_000_000, 200), (20, 100, 200_000)])
def test_a_node_takes_more_writes_than_its_volume_holds(
    node: Node, megabytes: int, size: int, times: int
) -> None:
    """Large values, and many small ones."""
    if subprocess.run(launcher("1m", "/mnt", "true"), capture_output=True).returncode:
        pytest.skip("this machine allows no mount namespace of one's own")
    node.launcher = launcher(f"{megabytes}m", str(node.folder))
    node.start()
    eventually(node.answers, what=node.text)
    with node.client(socket_timeout=20) as client:
        together = max(1, 1_000_000 // size)
        for number in range(0, times, together):
            pipe = client.pipeline(transaction=False)
            for other in range(number, number + together):
                pipe.set(f"key{other % 5}", f"{other:0{size}}")
            eventually(lambda pipe=pipe: written(pipe), what=node.text)
        assert client.dbsize() == 5
    assert re.search(r"snapshot of index \d+ taken", node.text())
