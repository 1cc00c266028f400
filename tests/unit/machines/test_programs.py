"""Generated programs do the same on a machine as on plain Python objects."""

from __future__ import annotations

import re
from typing import Any

import pytest

from tests.support.samples import sample
from tests.unit.machines.programs.drawing import Drawing
from tests.unit.machines.programs.known import KNOWN, KnownFault, program
from tests.unit.machines.programs.player import Player, play
from tests.unit.machines.programs.shrinking import failure, script


class StillThere(Exception):
    """A known fault has shown its symptom. Any other error fails the test."""


@pytest.mark.parametrize("seed", sample(6, range(200)))
def test_a_generated_program_acts_like_plain_python(seed: int) -> None:
    drawn = Drawing(seed)
    if (error := failure(drawn.source, drawn.steps)) is not None:
        pytest.fail(script(drawn.source, drawn.steps, error), pytrace=False)


def expected(fault: KnownFault) -> Any:
    mark = pytest.mark.xfail(reason=fault.reason, raises=StillThere, strict=True)
    return pytest.param(fault, id=fault.name, marks=mark)


@pytest.mark.parametrize("fault", [expected(fault) for fault in KNOWN])
def test_the_program_of_a_known_fault_acts_like_plain_python(fault: KnownFault) -> None:
    try:
        play(fault.source, fault.steps)
    except Exception as error:
        if re.search(fault.symptom, f"{type(error).__name__}: {error}"):
            raise StillThere from error
        raise


def test_a_record_with_a_named_zone_and_alternatives_that_look_alike_can_be_changed() -> None:
    ticket = "class R(BaseModel):\n    at: datetime\n    due: date | datetime\n    replies: int = 0"
    made = "R(at=datetime(2026, 7, 1, tzinfo=ZoneInfo('Europe/Paris')), due=date.max)"
    steps = [("put", f"'a', {made}"), ("write", ["m.a['a'].replies += 1"])]
    play(program(value="R", classes=ticket), steps)


def test_a_failing_program_is_printed_as_a_short_script_that_fails_too() -> None:
    wrong = "out = type(m.a).__name__"
    steps = [("wait", 10), ("write", ["m.n['a'] += 1"], ["m.log.append(1)", wrong]), ("failover",)]
    error = failure(program(), steps)
    assert error is not None
    text = script(program(), steps, error)
    assert text.endswith(f"{[('write', [wrong])]})\n")
    with pytest.raises(AssertionError, match="Python:  'dict'"):
        exec(text, {})


def test_a_write_is_computed_while_those_before_it_are_in_flight() -> None:
    player = Player(program())
    stored = player.cluster.leader.node.store.databases.others
    sizes = []
    player.names["note"] = lambda: sizes.append(sum(len(store.data) for store in stored()))
    with player.cluster:
        player.step("write", [])
        player.step("write", *([f"m.a['{key}'] = len(m.a)", "note()"] for key in "abc"))
    assert sizes[0] == sizes[1] == sizes[2] < sizes[3]  # the last three ran on plain objects
