"""Generated programs do the same on a machine as on plain Python objects."""

import pytest

from tests.support.samples import sample
from tests.unit.machines.programs.drawing import Drawing
from tests.unit.machines.programs.player import Player, play, program
from tests.unit.machines.programs.shrinking import failure, script


@pytest.mark.parametrize("seed", sample(2, range(200)))
def test_a_generated_program_acts_like_plain_python(seed: int) -> None:
    drawn = Drawing(seed)
    if (error := failure(drawn.source, drawn.steps)) is not None:
        pytest.fail(script(drawn.source, drawn.steps, error), pytrace=False)


MEMBER = "@dataclass\nclass R:\n    name: str\n    #2 added: int = 0"


def test_a_timer_keeps_a_field_that_its_leader_does_not_know() -> None:
    timer = "write", ["m.timers.after(3, key='0').put('a', R('ann', 7))"]
    steps = [("release", 2), timer, ("release", 1), ("wait", 10), ("release", 2)]
    play(program(value="R", classes=MEMBER), steps)


@pytest.mark.parametrize(
    "lines",
    [
        ["m.log.append(R('bob'))", "del m.log[0]"],
        ["m.log[0] = R('bob')"],
        ["m.log[1] = deepcopy(m.log[1])", "m.log.append(m.log.pop(1))"],
        ["m.a['a'] = deepcopy(m.log[1])"],
        ["one = m.log.pop(1)", "one.name = 'eva'", "m.a['a'] = deepcopy(one)"],
        ["m.log.append(R('ann'))"],
        ["m.timers.after(3, key='0').put('a', m.log[1])"],
    ],
)
def test_unknown_fields_follow_objects_and_copies_but_not_positions(lines: list[str]) -> None:
    members = "write", ["m.log += [R('ann', 7), R('eve', 8), R('ann', 9)]"]
    steps = [("release", 2), members, ("release", 1), ("write", lines), ("wait", 10)]
    play(program(value="R", classes=MEMBER), [*steps, ("release", 2)])


@pytest.mark.parametrize(
    "line",
    ["m.a['x'], m.a['y'] = m.a['y'], m.a['x']", "m.a['x'] = m.a['y']", "m.a['x'] = m.a.pop('y')"],
)
@pytest.mark.parametrize(
    "record", sample(1, [MEMBER, MEMBER.replace("dataclass", "dataclass(frozen=True)")])
)
def test_a_moved_record_does_not_get_the_unknown_fields_of_the_one_that_it_replaces(record, line):
    steps = [("release", 2), ("put", "'x', R('ann', 7)"), ("release", 1), ("put", "'y', R('bob')")]
    play(program(value="R", classes=record), [*steps, ("write", [line]), ("release", 2)])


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
    player._both["note"] = player.names["note"] = lambda: sizes.append(
        sum(len(store.data) for store in stored())
    )
    with player.cluster:
        player.step("write", [])
        player.step("write", *([f"m.a['{key}'] = len(m.a)", "note()"] for key in "abc"))
    assert sizes[0] == sizes[1] == sizes[2] < sizes[3]  # the last three ran on plain objects


@pytest.mark.parametrize("before", [[], ["m.rows[1] = R('ann')"]])
def test_an_index_has_the_new_keys_of_a_dict_that_was_assigned(before: list[str]) -> None:
    assign = "m.rows = like(m.rows, {2: R('cy'), 3: R('bob')})"
    queries = "out = m.by.keys(), pages(m.by, limit=1, reverse=False)"
    source = program(classes=MEMBER).replace(
        "int, dict(by=Index('rows'))", "R, dict(by=Index('rows', 'name'))"
    )
    play(source, [("write", before), ("write", [assign, queries])])


@pytest.mark.parametrize("leader", sample(1, [1, 2]))
def test_a_rollout_gives_the_newer_result_only_because_newer_code_runs(leader, monkeypatch) -> None:
    record = "@dataclass\nclass Seat:\n    guest: str\n    #2 added: int = 0\n"
    source = program(value="Seat", classes=record)
    steps = [
        ("release", 2),
        ("write", ["m.a['1'] = Seat('ann', added=7)"]),
        ("rollout", leader, ["m.a['1'] = Seat('bob')"]),
    ]
    play(source, steps)
    monkeypatch.setattr("pyraft_fast._server.upgrades.rollout.Rollout.receive", lambda *_: None)
    with pytest.raises(AssertionError, match="bob"):
        play(source, steps)
