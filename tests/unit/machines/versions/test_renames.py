"""A release that removes one field and adds another is asked which it means."""

from dataclasses import make_dataclass
from typing import Annotated, Any

import pytest
from msgspec import defstruct

from pyraft_fast import Stored, read, write
from pyraft_fast._tools.replay.forecast import forecast
from pyraft_fast.errors import CommandError, TryAgain
from pyraft_fast.machines._versions.planning import field_verdicts
from pyraft_fast.ready import Locks
from pyraft_fast.testing import Cluster
from tests.unit.machines.bench import Base, Bench, machine


class Blog(Base):
    comments: dict[int, str]

    @write
    def add(self) -> None:
        self.comments[1] = "first"


class Smaller(Base, name="blog"): ...


class Comments(Base):
    comments: dict[int, str]

    @read
    def texts(self) -> list[str]:
        return [*self.comments.values()]


def refusals(before: Bench, *kinds: Any) -> list[str]:
    run = Bench(*kinds, before=before)
    return forecast(run.store, run.versions, {})["refused"]


@pytest.fixture
def blog() -> Bench:
    run = Bench(Blog).migrate()
    run.command("blog.add")
    return run


@pytest.mark.parametrize("kinds", [(Smaller, Comments), (Comments, Smaller)])
def test_a_field_that_moves_to_another_machine_fails_the_check(blog, kinds):
    (question,) = refusals(blog, *kinds)
    assert "removes blog.comments and adds comments.comments" in question
    assert '`comments: Annotated[..., Stored(name="comments")]`' in question


@pytest.mark.parametrize("kind", [Comments, Locks])
def test_a_machine_that_replaces_another_fails_the_check(blog, kind):
    (question,) = refusals(blog, kind)
    assert 'name="blog"' in question


def test_a_node_refuses_both_machines():
    with Cluster(Blog, nodes=1) as cluster:
        cluster[Blog].add()
        with pytest.raises(CommandError, match=r"removes blog\.comments and adds comments"):
            cluster.upgrade(Smaller, Comments)
        for command in "blog.ping", "comments.texts":
            with pytest.raises(TryAgain, match=r"removes blog\.comments"):
                cluster.command(command)
        cluster.upgrade(Blog)


def test_a_field_that_is_stated_to_be_new_answers_the_question(blog):
    stated = machine({"comments": Annotated[dict[int, str], Stored(name="comments")]})
    assert not refusals(blog, Smaller, stated)


def test_a_struct_with_other_spellings_can_state_that_a_field_is_new():
    def seats(*fields):
        return machine({"t": dict[str, defstruct("Seat", fields, rename="camel")]})

    run = Bench(seats(("euros", float, 0.0))).migrate()
    run(lambda m: m.t.update(a={"euros": 1.5}))
    assert refusals(run, seats(("is_open", bool, True)))
    assert not refusals(run, seats(("is_open", Annotated[bool, Stored(name="is_open")], True)))


def test_a_migration_can_copy_the_field(blog):
    class Moving(Blog, name="blog", version=2, earlier=[Blog], drops=["comments"]):
        def migrate(self, version: int) -> None:
            self.other(Comments).comments.update(self.comments)

    run = Bench(Comments, Moving, before=blog)
    assert not forecast(run.store, run.versions, {})["refused"]
    assert run(lambda m: m.texts()) == ["first"]


def test_no_question_is_asked_if_no_data_can_have_been_meant(blog):
    assert not refusals(blog, Blog, Comments)
    assert not refusals(blog, Smaller, Locks)
    assert not refusals(Bench(Blog).migrate(), Smaller, Comments)
    assert not refusals(Bench(Smaller, before=blog).migrate(), Smaller, Comments)


def test_the_names_and_types_of_a_records_fields_do_not_matter():
    old = make_dataclass("Seat", [("euros", float, 0.0)])
    new = make_dataclass("Seat", [("cents", int, 0)])
    stated = make_dataclass("Seat", [("cents", Annotated[int, Stored(name="cents")], 0)])
    first, second = (machine({"t": dict[str, seat]}) for seat in (old, new))
    run = Bench(first).migrate()
    run(lambda m: m.t.update(a=old(1.5)))
    (question,) = refusals(run, second)
    assert "removes m.t[].euros and adds m.t[].cents" in question
    assert not refusals(run, machine({"t": dict[str, stated]}))
    after = Bench(machine({"t": dict[str, stated]}), before=run).migrate()
    assert not refusals(after, first), "euros get their data back"


def test_new_machines_are_each_compared_once(monkeypatch):
    body = {"__annotations__": {"t": dict[str, int]}}
    bench = Bench(*(type(f"M{at}", (Base,), body, name=f"m{at}") for at in range(10)))
    compared = []
    monkeypatch.setattr(field_verdicts, "compare", lambda *given: compared.append(given) or ())
    bench.versions.examine()
    assert len(compared) == 10
