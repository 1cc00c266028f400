"""A program's logging cannot stop a node."""

import logging
import os
import re
import subprocess
import sys
import threading
import time
from pathlib import Path

import pytest

from pyraft_fast import Machine, write
from pyraft_fast._output.loggers import get_logger
from tests.sim.cluster import Cluster
from tests.support.sources import PYTHON

CONFIGURE = "logging.config.dictConfig({'version': 1})"
CREATE = "node = raft.make_default_node(argv=['-logfile', 'node.log'])"


class Canteen(Machine):
    cents: dict[str, int]

    @write
    def charge(self, pupil: str) -> None:
        self.cents[pupil] -= 250


def test_a_handler_that_raises_is_reported_and_the_caller_gets_its_own_error(
    monkeypatch, capsys
) -> None:
    def emit(record):
        raise ConnectionError("the chat server is down")

    handler = logging.Handler(logging.WARNING)
    monkeypatch.setattr(handler, "emit", emit)
    monkeypatch.setattr(logging.getLogger(), "handlers", [handler])
    with Cluster(machines=[Canteen]) as cluster:
        assert "KeyError" in cluster.client().send("canteen.charge", "nobody").error
        assert cluster.client().call("incr", "count") == 1
    assert "the chat server is down" in capsys.readouterr().err


def test_a_line_names_the_function_that_has_logged_it(caplog) -> None:
    get_logger("pyraft_fast.test").warning("a line")
    assert caplog.records[0].funcName == "test_a_line_names_the_function_that_has_logged_it"


def test_the_product_takes_no_other_loggers() -> None:
    takers = [path.name for path in PYTHON if re.search(r"getLogger\([^)]", path.read_text())]
    assert takers == ["loggers.py"]


@pytest.mark.filterwarnings("ignore:.*fork.*:DeprecationWarning")
def test_a_fork_waits_for_a_record_that_is_being_written() -> None:
    has_begun = threading.Event()
    has_ended = threading.Event()

    class Slow(logging.Handler):
        def emit(self, record: logging.LogRecord) -> None:
            has_begun.set()
            time.sleep(0.05)  # a slow disk
            has_ended.set()

    logger = get_logger("forked")
    logger.handlers = [Slow()]
    writer = threading.Thread(target=logger.error, args=["a line"])
    writer.start()
    assert has_begun.wait(10)
    pid = os.fork()
    if pid == 0:
        os._exit(not has_ended.is_set())
    writer.join()
    assert os.waitpid(pid, 0)[1] == 0


@pytest.mark.parametrize("order", [(CONFIGURE, CREATE), (CREATE, CONFIGURE)], ids=["early", "late"])
def test_a_programs_dict_config_does_not_silence_the_node(
    tmp_path: Path, order: tuple[str, str]
) -> None:
    lines = ["import logging.config", "from pyraft_fast import raft", *order, "node.log_warn('hi')"]
    subprocess.run([sys.executable, "-c", "\n".join(lines)], cwd=tmp_path, check=True, timeout=60)
    assert "hi" in (tmp_path / "node.log").read_text()
