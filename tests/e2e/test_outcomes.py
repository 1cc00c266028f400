"""Real nodes notice one write that depends on a setting which the source check cannot see."""

from __future__ import annotations

from pathlib import Path

import pytest

from tests.e2e.cluster import PATIENT, Cluster, end_of, eventually
from tests.e2e.commands import ask

PROGRAM = """
import os
from pyraft_fast import Machine, raft, read, write

class Settings:
    fee = 1

class Bank(Machine):
    paid: dict[str, int]

    @write
    def pay(self, id: str) -> int:
        self.paid[id] = 100 - Settings.fee
        return self.paid[id]

    @read
    def get(self, id: str) -> int | None:
        return self.paid.get(id)

Settings.fee = int(os.environ.get("FEE", 1))
raise SystemExit(raft.make_default_node(machines=[Bank]).run())
"""


@pytest.mark.timeout(120)
def test_a_changed_setting_never_changes_an_acknowledged_write(tmp_path: Path) -> None:
    """The node first replays the write differently, and then runs a new one differently."""
    path = tmp_path / "bank.py"
    path.write_text(PROGRAM)
    made = Cluster(tmp_path, 3, [str(path)])
    try:
        leader = made.start(*PATIENT).leader()
        odd = made.follower()
        assert eventually(lambda: ask(odd, "BANK.PAY", "a")) == 99
        odd.kill()
        odd.env = {"FEE": "20"}
        odd.start()
        assert eventually(lambda: ask(odd, "BANK.GET", "a"), what=made.tails) == 99
        assert "'bank.pay' has another outcome than when it first ran" in odd.text()
        assert ask(leader, "BANK.PAY", "b") == 99
        assert "'bank.pay'" in end_of(odd)
        assert ask(leader, "BANK.PAY", "c") == 99 and len(made.running()) == 2
    finally:
        made.cleanup()
