"""When a node counts as ready, in its own view and in that of its peers."""

from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest

from pyraft_fast._base.serialization import unpackb
from pyraft_fast._commands.admin.shutdown import objection
from pyraft_fast._consensus.membership.readiness import FRESH_SECONDS, PeerReadiness
from pyraft_fast._ipc.readiness import KEEP_LEAD, Candidacy, ReadinessReport
from tests.unit.server.fake import eventually, running, service


@pytest.mark.parametrize("source", ["commit", "leader_applied"])
def test_a_node_is_behind_only_if_it_stays_behind(tmp_path: Path, source: str) -> None:
    with running(tmp_path) as node:
        readiness = service(node).readiness
        eventually(lambda: not readiness.why_not())

        def second() -> str:
            readiness.second_passed({source: 5000, "last": 5000})
            return readiness.why_not()

        at_once, later = node.in_loop(lambda: (second(), second()))
        assert at_once == "" and later.endswith("of 5,000 (0 %)")


def test_a_report_lasts_until_the_member_falls_silent_or_reconnects() -> None:
    ready: dict[str, bool] = {}
    raft: Any = SimpleNamespace(ready=ready, fitness={}, ticks=0)
    peers, note = PeerReadiness(raft), ReadinessReport(True, 7).encode()
    for one in (note, Candidacy(False, 1000).encode(), KEEP_LEAD):
        assert unpackb(one)[1] != 1, "an older release would take it for a note about digests"
    assert not peers.received("2", b"another note", 0.0)
    assert peers.received("2", note, 0.0) and peers.received("3", note, 2.0)
    peers.expire(FRESH_SECONDS + 1)
    assert ready == {"2": False, "3": True}
    peers.forget("3")
    assert ready == {"2": False}


@pytest.mark.parametrize(
    ("voters", "ready", "code"),
    [
        ("123", "23", ""), ("123", "24", "TRYAGAIN"), ("12345", "234", ""),
        ("1234", "23", "TRYAGAIN"), ("12", "2", "ERR"), ("1", "", "ERR"), ("234", "", ""),
    ],
)  # fmt: skip
def test_a_voter_may_stop_if_a_ready_majority_remains(voters: str, ready: str, code: str) -> None:
    peers = [{"nid": nid, "ready": nid in ready} for nid in "2345"]
    error = objection("1", {"voters": list(voters), "peers": peers})
    assert ("" if error is None else error.code) == code
