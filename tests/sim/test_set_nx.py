"""Locks taken with SET ... NX stay linearizable under faults while failed attempts skip the log."""

from typing import Any

import pytest

from pyraft_fast._server.reads import reader
from tests.sim import Options, clients
from tests.sim.run import Simulation
from tests.support.samples import IS_LONG

pytestmark = pytest.mark.from_source

SEEDS = 60 if IS_LONG else 4


def test_set_nx_is_linearizable_when_it_skips_the_log(monkeypatch: pytest.MonkeyPatch) -> None:
    """The oracle is the simulator's linearizability check. Its clients' SETNX is sent as SET ...
    NX, and the reply is translated back."""
    call, answered, queue = clients.SimCall, clients.Clients._answered, reader.Reader.write_noop
    skipped = []

    def rewrite(words: list[str], *rest: Any) -> Any:
        return call(["set", *words[1:], "nx"] if words[0] == "setnx" else words, *rest)

    def translate(self: Any, pending: Any, value: Any, is_probe: bool) -> None:
        if pending.kind == "setnx" and (value is None or value is True):
            value = 1 if value else 0
        answered(self, pending, value, is_probe)

    def record(self: Any, requester: Any, command: Any, words: list[str]) -> bool:
        is_queued = queue(self, requester, command, words)
        if is_queued and words[0] == "set":
            skipped.append(words[-1])
        return is_queued

    monkeypatch.setattr(clients, "SimCall", rewrite)
    monkeypatch.setattr(clients.Clients, "_answered", translate)
    monkeypatch.setattr(reader.Reader, "write_noop", record)
    monkeypatch.setattr(reader, "NOOP_SCORE_MIN", 0)  # always try, rightly or not
    for seed in range(1, SEEDS + 1):
        Simulation(seed, Options(nodes=3, kinds=())).run()
    assert set(skipped) == {"nx"}
