"""The comment that a refusal names overrules it, and nothing else."""

import re
from textwrap import indent

import pytest

from pyraft_fast._commands.sources.determinism import mistakes_in
from pyraft_fast._commands.sources.handlers import source_of
from pyraft_fast.errors import RaftException
from pyraft_fast.machines._refusal import refusal_of_machines
from pyraft_fast.testing import Cluster
from tests.support.loading import imported, write_files

HELPERS = """
import logging, time, uuid
from dataclasses import dataclass

RATES = None

def rates():
    global RATES
    if RATES is None:
        RATES = {
            "de": 19,
        }
    return RATES

def note(text):
    for at in [time.time()]:
        logging.getLogger("shop").info("%s at %s", text, at)

@dataclass
class Order:
    id: str = ""
    def __post_init__(self):
        self.id = self.id or uuid.uuid4().hex
"""
PROGRAM = """
import time
from pyraft_fast import raft
from till_helpers import Order, note, rates

@raft.write_handler
def sell(node, key: raft.Key):
    note(key)
    node.data[key] = [Order(key).id, rates()["de"]]
    return node.data[key]
"""
MACHINE = """
import itertools
from pyraft_fast import Machine, write

CALLS = itertools.count()

class Till(Machine):
    @write
    def sell(self) -> int:
        return next(CALLS)  {}
"""
# Each body comes with the number of refusals that remain.
PLACES = {
    "return time.time()  # raft: allow": 0,
    "return time.time()  # noqa: A1  # raft: allow, it is only shown": 0,
    "return time.time()  #raft:allow  # noqa": 0,
    "return [  # raft: allow\n    time.time(),\n    time.time_ns(),\n]": 0,
    "return [\n    time.time(),\n    time.time_ns(),\n]  # raft: allow": 0,
    "return [\n    time.time(),  # raft: allow\n    time.time_ns(),\n]": 1,
    "return [\n    time.strftime(\n        '%H'\n    ),  # raft: allow\n    time.time(),\n]": 1,
    "return time.time() \\\n    + 1  # raft: allow": 0,
    "return f'''\n{time.time()}\n'''  # raft: allow": 0,
    "if (\n    time.time() > 1\n):  # raft: allow\n    return time.time_ns()": 1,
    "global n\nfor n in words:\n    pass  # raft: allow": 1,
    "# raft: allow\nreturn time.time()": 1,
    "return time.time()\n# raft: allow": 1,
    "return time.time(), '# raft: allow'": 1,
    "return time.time()  # raft: allowance": 1,
    "list.append(words, 1)  # raft: allow": 0,
}


@pytest.mark.parametrize(("body", "count"), PLACES.items())
def test_the_comment_covers_its_line_or_its_statement(tmp_path, body, count):
    write_files(tmp_path, {"till.py": f"import time\ndef run(node, words):\n{indent(body, ' ')}"})
    with imported("till", tmp_path) as till:
        assert len(mistakes_in(till.run)) == count


def test_innocent_handler_runs_once_the_advice_is_followed(tmp_path):
    write_files(before := tmp_path / "1", {"till.py": PROGRAM, "till_helpers.py": HELPERS})
    with (
        imported("till", before) as till,
        pytest.raises(RaftException) as refusal,
        Cluster(handlers=[till.sell]) as cluster,
    ):
        cluster.send("sell", "pen")

    advice = re.findall(r"till_helpers.py, line (\d+): .*? comment '(.*?)'", str(refusal.value))
    assert len(advice) == 3
    lines = HELPERS.split("\n")
    for number, comment in advice:
        lines[int(number) - 1] += f"  {comment}"
    write_files(after := tmp_path / "2", {"till.py": PROGRAM, "till_helpers.py": "\n".join(lines)})
    with imported("till", after) as till, Cluster(handlers=[till.sell]) as cluster:
        assert cluster.send("sell", "pen") == ["pen", 19]


@pytest.mark.parametrize("value", ["1", "eval('1')"])  # with `eval`, all files count as text
def test_the_comment_is_no_change_of_the_handler(tmp_path, value):
    def checksum(release, ending):
        text = f"def run(node, words):\n    return {value}{ending}\n"
        write_files(tmp_path / release, {"till.py": text})
        with imported("till", tmp_path / release) as till:
            return source_of(till.run, []).full_checksum

    plain = checksum("1", "  # noqa")
    assert checksum("2", "  # noqa  # raft: allow, since it is constant") == plain
    assert checksum("3", "  # raft: allow  # noqa") == plain
    assert checksum("4", " + 1  # noqa  # raft: allow") != plain


@pytest.mark.parametrize("comment", ["", "# raft: allow"])
def test_the_comment_overrules_the_refusal_of_a_machine_too(tmp_path, comment):
    write_files(tmp_path, {"till.py": MACHINE.format(comment)})
    with imported("till", tmp_path) as till:
        assert ("'# raft: allow'" in refusal_of_machines([till.Till])) == (not comment)
