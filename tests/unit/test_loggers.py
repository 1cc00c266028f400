"""A program's logging cannot stop a node."""

import logging
import re

from pyraft_fast import Machine, write
from pyraft_fast._loggers import get_logger
from tests.sim.cluster import Cluster
from tests.support.sources import PYTHON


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
    assert takers == ["_loggers.py"]
