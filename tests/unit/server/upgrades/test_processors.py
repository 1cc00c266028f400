"""Nodes tell each other their processors, and warn of a mix."""

from unittest.mock import MagicMock

import pytest

from pyraft_fast._server.upgrades import announcer, versions
from pyraft_fast._server.upgrades.negotiator import Negotiator
from pyraft_fast._server.upgrades.versions import Versions
from tests.unit.server.lone_versions import versions_of


def node_with_peer(nid: str) -> tuple[Versions, MagicMock, MagicMock]:
    host, owner = MagicMock(machines=None), MagicMock(describe=lambda program: program)
    node = versions_of(host, owner)
    node.announcer.peers.set_members([nid])
    return node, host, owner


@pytest.mark.parametrize(("theirs", "is_mix"), [("aarch64", True), ("x86_64", False), ("", False)])
def test_another_processor_is_named_once(
    monkeypatch: pytest.MonkeyPatch, theirs: str, is_mix: bool
) -> None:
    monkeypatch.setattr(Negotiator, "follow_up", lambda _: None)
    (one, host, _), (two, _, owner) = node_with_peer("2"), node_with_peer("1")
    monkeypatch.setattr(announcer, "PROCESSOR", theirs)
    two.announcer.announce()
    _, note = owner.send_note.call_args.args

    for module in announcer, versions:
        monkeypatch.setattr(module, "PROCESSOR", "x86_64")
    one.receive_program("2", note)
    one.receive_program("2", note)
    assert str(host.log_warn.call_args_list).count("node 2 runs on") == is_mix
    assert one.info()["processors"] == [theirs] * is_mix + ["x86_64"]

    one.announcer.peers.set_members([])
    assert one.info()["processors"] == ["x86_64"]
