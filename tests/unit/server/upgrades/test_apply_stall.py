"""A node that cannot run what the log asks for: what it does, and when."""

from types import SimpleNamespace
from typing import Any

from pyraft_fast._server.upgrades.apply_stall import ApplyStall
from pyraft_fast._server.upgrades.programs import lacking
from pyraft_fast._store.agreement import HandlerVersion
from tests.sim.loop import HandLoop


class ClockedStall:
    """An apply stall, with a clock that is advanced by hand."""

    def __init__(self, has_others: bool) -> None:
        self.loop = HandLoop()
        self.said: list[str] = []
        self.done: list[Any] = []
        self.versions: Any = SimpleNamespace(
            refresh=lambda: None,
            chooser=SimpleNamespace(
                may_be_unchanged=lambda name: False, foreign={"price": HandlerVersion(1, 7, False)}
            ),
            announcer=SimpleNamespace(has_others=has_others),
        )
        state: Any = SimpleNamespace(
            fail=lambda text, _: self.said.append(text), set_inside_entry=lambda _: None
        )
        self.stall = ApplyStall(
            self.loop,
            state,
            self.versions,
            lambda: self.done.append("on"),
            lambda error: self.done.append(error.index),
        )
        self.stall.begin(lacking(50, "price", self.versions.chooser.foreign["price"]))


def test_a_stalled_node_resumes_when_the_program_has_the_handler() -> None:
    scene = ClockedStall(has_others=True)
    scene.loop.pass_time(0.2)
    scene.versions.chooser.foreign.clear()
    scene.loop.pass_time(0.1)
    assert (scene.done, scene.said) == (["on"], [])


def test_a_stalled_single_node_stops_and_names_the_remedy() -> None:
    scene = ClockedStall(has_others=False)
    scene.loop.pass_time(10)
    assert scene.done == []
    (text,) = scene.said
    assert "entry 50 of the log needs handler 'price'" in text
    assert "--accept-changes" in text


def test_a_stalled_node_turns_to_its_peers_after_a_moment() -> None:
    scene = ClockedStall(has_others=True)
    scene.loop.pass_time(0.4)
    assert scene.done == []
    scene.loop.pass_time(60)
    assert set(scene.done) == {50} and scene.said == []
