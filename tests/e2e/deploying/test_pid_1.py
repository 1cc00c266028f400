"""As PID 1, the command reaps orphans, passes signals on, and exits with the node's status."""

import os
import signal
import subprocess
import sys
from pathlib import Path

import pytest

from tests.e2e.cluster import ROOT, eventually, free_port

UNSHARE = ["unshare", "--pid", "--fork", "--kill-child"]


def children(pid: int) -> list[int]:
    return [int(one) for one in Path(f"/proc/{pid}/task/{pid}/children").read_text().split()]


@pytest.mark.long
def test_orphans_are_reaped(tmp_path: Path) -> None:
    if subprocess.run([*UNSHARE, "true"], capture_output=True).returncode:
        pytest.skip("a PID namespace takes root")
    log = tmp_path / "log"
    flags = ["-a", f"127.0.0.1:{free_port()}", "--dir", str(tmp_path), "-logfile", str(log)]
    # The shell becomes the command, which so has a child that it did not start.
    shell = ["sh", "-c", 'sleep 600 & exec "$@"', "sh", sys.executable, "-m", "pyraft_fast"]
    with subprocess.Popen([*UNSHARE, *shell, *flags], cwd=ROOT) as outer:
        try:
            eventually(lambda: log.exists() and "leader in term" in log.read_text())
            (init,) = children(outer.pid)
            orphan = children(init)[0]
            assert Path(f"/proc/{orphan}/comm").read_text() == "sleep\n"
            os.kill(orphan, signal.SIGKILL)
            eventually(lambda: orphan not in children(init))
            os.kill(init, signal.SIGTERM)
            assert outer.wait(60) == 0
            assert "stopped" in log.read_text()
        finally:
            outer.kill()
