"""The kinds of notes between nodes, and the table that routes them."""

from pathlib import Path

import pytest

from pyraft_fast._base.serialization import packb
from pyraft_fast._ipc.notes import FOR_CONSENSUS, NoteKind, kind_of
from tests.unit.server.fake import running


def test_the_kinds_are_those_of_release_0_11() -> None:
    numbered = [(0, 1), (1, 1), (2, 1), (3, 2), (4, 2), (5, 2), (6, 2)]
    named = ["card", "outline", "stage", "running", "guilty", "ready", "candidacy", "keep lead"]
    assert {*NoteKind} >= {*numbered, *((name, 0) for name in named)}


@pytest.mark.parametrize("field_count", [0, 13, 14, 300])
def test_a_kind_is_recognized_however_many_fields_follow(field_count: int) -> None:
    for kind in NoteKind:
        assert kind_of(packb([*kind, *range(field_count)])) is kind


def test_other_tags_and_versions_have_no_kind() -> None:
    others = [None, 7, [], [0], [0, 2, "whatever"], [9, 1], ["cards", 0], ["car", 0], ["card", 1]]
    for note in [b"", b"\xdc", *map(packb, others)]:
        assert kind_of(note) is None


def test_each_kind_has_a_receiver_that_refuses_a_malformed_note(
    tmp_path: Path, caplog: pytest.LogCaptureFixture
) -> None:
    kinds = {*NoteKind} - FOR_CONSENSUS - {NoteKind.LEADER_WATCH}  # whose notes are not decoded
    with running(tmp_path) as node:
        receive = node.consensus().events.note
        for kind in kinds:
            node.in_loop(lambda kind=kind: receive(kind.name, packb([*kind])))
            node.in_loop(lambda kind=kind: receive(kind.name, packb([*kind, None])))
        node.in_loop(lambda: receive("newer", packb(["a later kind", 0])))
        node.in_loop(lambda: receive("broken", b"\xc1"))
        assert not node.failures
    assert [kind for kind in kinds if f"node {kind.name}: " not in caplog.text] == []
    assert "node broken: " in caplog.text and "node newer" not in caplog.text
