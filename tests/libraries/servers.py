"""What the tests of libraries share: Valkey, and the folder that `tools/libraries.sh` fills."""

import os
import subprocess
from pathlib import Path

from tests.e2e.cluster import LOOPBACK, WAIT_SECONDS, connect, eventually, free_port

HERE = Path(__file__).parent
INSTALLED = Path(os.environ["PYRAFT_FAST_TEST_LIBRARIES"]).absolute()
PYTHON = str(INSTALLED / "python/bin/python")


class Valkey:
    """One server that keeps its data through a restart."""

    def __init__(self, folder: Path) -> None:
        self.folder, self.port = folder, free_port()

    def __enter__(self) -> Valkey:
        self.start()
        return self

    def __exit__(self, *_: object) -> None:
        self.stop()

    def start(self) -> None:
        flags = ["--bind", LOOPBACK, "--port", str(self.port), "--appendonly", "yes"]
        command = [INSTALLED / "valkey/bin/valkey-server", *flags]
        self._process = subprocess.Popen(command, cwd=self.folder, stdout=subprocess.DEVNULL)
        with connect(self.port) as client:
            eventually(client.ping)

    def stop(self) -> None:
        self._process.terminate()
        self._process.wait(WAIT_SECONDS)
