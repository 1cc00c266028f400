"""Nodes tell each other their processors, and warn of a mix."""

from __future__ import annotations

from unittest.mock import MagicMock

import pytest

from pyraft_fast._server.upgrades import versions
from pyraft_fast._server.upgrades.versions import Versions


def node_with_peer(nid: str) -> Versions:
    host, owner = MagicMock(machines=None), MagicMock(describe=lambda program: program)
    node = Versions(host, MagicMock(time=lambda: 0.0), owner, "")
    node.peers.set_members([nid])
    return node


@pytest.mark.parametrize(("theirs", "is_mix"), [("aarch64", True), ("x86_64", False), ("", False)])
def test_another_processor_is_named_once(
    monkeypatch: pytest.MonkeyPatch, theirs: str, is_mix: bool
) -> None:
    monkeypatch.setattr(Versions, "_follow_up", lambda _: None)
    one, two = node_with_peer("2"), node_with_peer("1")
    monkeypatch.setattr(versions, "PROCESSOR", theirs)
    two.announce()
    _, note = two.owner.send_note.call_args.args

    monkeypatch.setattr(versions, "PROCESSOR", "x86_64")
    one.receive("2", note)
    one.receive("2", note)
    assert str(one.host.log_warn.call_args_list).count("node 2 runs on") == is_mix
    assert one.info()["processors"] == [theirs] * is_mix + ["x86_64"]

    one.peers.set_members([])
    assert one.info()["processors"] == ["x86_64"]
