"""Changes that need no migration, and the advice for those that a release has left out."""

import json
import re
from collections.abc import Iterator
from dataclasses import dataclass, field, make_dataclass, replace
from enum import Enum
from typing import Annotated, Any, NamedTuple
from uuid import UUID, uuid4

import pytest
from msgspec.msgpack import decode, encode
from pydantic import BaseModel

from pyraft_fast import Index, Machine, Stored, Timer, Timers, converts, read, write
from pyraft_fast.errors import CommandError, ConfigError, Duplicate, TryAgain
from pyraft_fast.machines._classes.shape import shape_of
from pyraft_fast.machines._values.arguments import ArgumentIntake
from pyraft_fast.machines._values.class_changes.rewriting import without_dropped
from pyraft_fast.machines._values.class_changes.walk import records_in
from pyraft_fast.machines._values.value_type import ValueType
from pyraft_fast.machines._versions.schemas.evolution import Evolution
from pyraft_fast.machines._versions.schemas.schema import describe, record_fields
from pyraft_fast.testing import Cluster
from tests.support.samples import sample
from tests.unit.machines.bench import Bench, machine

PROGRAM = """
from dataclasses import dataclass
from typing import Annotated
from pyraft_fast import Machine, Stored, Timers, read, write

@dataclass
class Hound:
    tricks: int

@dataclass
class Cat:
    lives: int

@dataclass(kw_only=True)
class Ticket:
    title: str = ""
    votes: int = 0

class Desk(Machine):
    tickets: dict[int, Ticket]
    pet: Hound | Cat | None = None
    opened: int = 0

    @write
    def fill(self) -> None:
        self.tickets[1], self.pet, self.opened = Ticket(title="jam", votes=2), Hound(3), 7

    @read
    def show(self) -> str:
        return repr([self.tickets[1], self.pet, self.opened])
"""
SHOWN = "[Ticket(title='jam', votes=2), Hound(tricks=3), 7]"


def desk(source: str) -> Any:
    names: dict[str, Any] = {"__name__": __name__}
    exec(compile(source, "desk.py", "exec", dont_inherit=True), names)
    return names["Desk"]


@pytest.fixture
def cluster() -> Iterator[Cluster]:
    first = desk(PROGRAM)
    with Cluster(first, nodes=1) as cluster:
        cluster[first].fill()
        yield cluster


def deployed(cluster: Cluster, source: str) -> Any:
    cluster.upgrade(kind := desk(source))
    return cluster[kind].show()


def advised(cluster: Cluster, source: str) -> list[str]:
    with pytest.raises(CommandError) as refusal:
        deployed(cluster, source)
    return re.findall("`(.*?)`", str(refusal.value))


@pytest.mark.parametrize(
    ("old", "new", "declaration"),
    [("title", "subject", "subject: str"), ("opened", "count", "count: int"), ("Hound", "Dog", "")],
)
def test_the_advice_for_a_rename_keeps_the_data_both_ways(
    cluster: Cluster, old: str, new: str, declaration: str
) -> None:
    source = PROGRAM.replace(old, new)
    line = advised(cluster, source)[0]
    source = source.replace(declaration, line) if declaration else source
    assert deployed(cluster, source.replace("Dog |", f"{line} |")) == SHOWN.replace(old, new)
    assert deployed(cluster, PROGRAM) == SHOWN


def test_the_advice_for_a_rename_does_not_cost_a_field_its_limits(cluster: Cluster) -> None:
    with pytest.raises(CommandError, match="keep any limits and validators in that annotation"):
        deployed(cluster, PROGRAM.replace("votes", "likes"))


def test_a_field_may_take_the_place_of_another_if_the_class_says_so(cluster: Cluster) -> None:
    source = PROGRAM.replace("title", "author")
    line = advised(cluster, source)[1]
    assert "author=''" in deployed(cluster, source.replace("author: str", line))
    assert deployed(cluster, PROGRAM) == SHOWN


def test_an_unrelated_field_may_come_as_another_goes(cluster: Cluster) -> None:
    source = PROGRAM.replace("votes: int = 0", "votes: str = ''").replace("votes", "note")
    with pytest.raises(CommandError, match="If they are unrelated") as refusal:
        deployed(cluster, source)
    line = re.findall(r"`(note: .*?)`", str(refusal.value))[0]
    assert "note=''" in deployed(cluster, source.replace("note: str", line))


def test_a_rename_to_a_name_that_was_rolled_back_is_refused(cluster: Cluster) -> None:
    deployed(cluster, PROGRAM.replace("    votes:", '    subject: str = ""\n    votes:'))
    deployed(cluster, PROGRAM)
    source = PROGRAM.replace("title", "subject")
    fixed = source.replace("subject: str", advised(cluster, source)[0])
    assert deployed(cluster, fixed) == SHOWN.replace("title", "subject")


def test_the_advice_for_a_new_field_neither_loops_nor_revives_a_removed_one(cluster) -> None:
    deployed(cluster, PROGRAM.replace("    votes:", '    author: str = "old"\n    votes:'))
    deployed(cluster, PROGRAM)
    source, own = PROGRAM.replace("title", "author"), 'author: Annotated[str, Stored(name="by")]'
    line = advised(cluster, source.replace("author: str", own))[1]
    assert "author=''" in deployed(cluster, source.replace("author: str", line))
    assert deployed(cluster, PROGRAM) == SHOWN


def test_the_advice_for_a_required_field_fills_old_items(cluster: Cluster) -> None:
    source = PROGRAM.replace("    votes: int = 0", "    votes: int = 0\n    channel: str")
    [line] = advised(cluster, source)
    for missing in ("'mail'", "'phone'"):  # the first one is stored
        fixed = source.replace("channel: str", line.replace("...", missing))
        assert "votes=2, channel='mail'" in deployed(cluster, fixed)


@pytest.mark.parametrize("line", ["    votes: int = 0\n", "    opened: int = 0\n"])
def test_the_data_of_a_removed_field_stay_and_keep_their_type(cluster: Cluster, line: str) -> None:
    without = PROGRAM.replace(line, "").replace(", self.opened]", "]")
    assert "jam" in deployed(cluster, without)
    retyped = PROGRAM.replace(line, line.replace("int = 0", "str = 'new'"))
    [advice] = advised(cluster, retyped)
    assert "'new'" in deployed(cluster, retyped.replace(line.strip()[:-7] + "str", advice))
    assert deployed(cluster, PROGRAM) == SHOWN


def test_the_name_that_is_advised_for_a_new_field_holds_no_other_data() -> None:
    removed = {"t[].phone": {"int": {}}, "t[].phone2": {"str": {}}}
    evolution = Evolution(removed)
    evolution.bring_back("t[].phone", {"str": {}})
    assert '`phone: Annotated[str, Stored(name="phone3")]`' in evolution.losses[0].advice


def test_drops_deletes_a_removed_field_and_frees_its_name(cluster: Cluster) -> None:
    without = PROGRAM.replace("    votes: int = 0\n", "")
    deployed(cluster, without.replace("(Machine)", '(Machine, drops=["tickets[].votes"])'))
    stored = cluster.leader.node.store.databases.enter("desk.tickets").data["1"]
    assert decode(stored) == {"title": "jam"}
    assert "votes='no'" in deployed(cluster, PROGRAM.replace("votes: int = 0", "votes: str = 'no'"))


def test_drops_also_deletes_what_a_record_has_taken_to_another_dict(cluster: Cluster) -> None:
    closed = "    closed: Annotated[dict[int, Ticket], Stored(name='closed')]\n"
    both = PROGRAM.replace("    opened:", f"{closed}    opened:").replace(
        "repr([self.tickets[1],", "repr([self.tickets[1], self.closed,"
    )
    both += "    @write\n    def close(self) -> None: self.closed[1] = self.tickets[1]\n"
    without = both.replace("    votes: int = 0\n", "")
    cluster.upgrade(kind := desk(without))
    cluster[kind].close()
    drops = '(Machine, drops=["tickets[].votes", "closed[].votes"])'
    deployed(cluster, without.replace("(Machine)", drops))
    again = both.replace("votes: int = 0", "votes: str = 'no'")
    assert deployed(cluster, again).count("votes='no'") == 2


@dataclass
class Comment:
    replies: list[Comment]


@dataclass
class Task:
    comment: Comment
    steps: list[Task]


@dataclass
class Project:
    tasks: list[Task]


def after_drops(kind: Any, path: str, data: Any) -> Any:
    form = shape_of(machine({"t": dict[str, kind]}, drops=[path])).value_types["t"]
    return decode(without_dropped(form, encode(data)))


def task_data(own: dict[str, int], in_comments: dict[str, int]) -> dict[str, Any]:
    comment = {"replies": [{"replies": [], **in_comments}], **in_comments}
    return {"comment": comment, "steps": [{"comment": comment, "steps": [], **own}], **own}


def test_drops_reaches_any_depth_of_a_recursive_class_and_no_other_class() -> None:
    votes = {"votes": 3}
    both = task_data(votes, votes)
    assert after_drops(Task, "t[].votes", both) == task_data({}, votes)
    assert after_drops(Task, "t[].comment.votes", both) == task_data(votes, {})
    assert after_drops(Project, "t[].votes", {"tasks": [both], **votes}) == {"tasks": [both]}


@dataclass
class Team:
    lead: Person | None = None
    deputy: Person | None = None


@dataclass
class Person:
    team: Team


def test_drops_tells_two_fields_apart_in_classes_that_contain_each_other() -> None:
    def team(**deputy: str) -> dict[str, Any]:
        return {"lead": {"fax": "1", "team": {"deputy": {"team": {}, **deputy}}}}

    assert after_drops(Team, "t[].deputy.fax", team(fax="2")) == team()


@pytest.mark.parametrize("kind", [Project, Project | Task])
def test_drops_takes_the_paths_that_the_schema_has(kind: Any) -> None:
    form = shape_of(machine({"t": dict[str, kind]})).value_types["t"]
    comment = Comment([Comment([])])
    project = Project([Task(comment, [Task(comment, [])])])
    records = records_in(form.codec, decode(form.keep(project, None)), project)
    paths = {f"{one.path}.{slot.stored_name}" for one in records for slot, _ in one.codec.fields}
    described = record_fields("", describe(form.codec))
    assert paths == {path for path in described if path.startswith(".tasks")}


@pytest.mark.parametrize(("wider", "value"), [(float, 2.5), (int | None, None), (int | str, "x")])
def test_a_simple_value_can_be_widened_and_never_reads_wrong(wider: Any, value: Any) -> None:
    narrow = machine({"t": dict[str, int], "n": int}, {"n": 1})
    old = Bench(narrow).migrate()
    old(lambda m: m.t.update(a=5))
    new = Bench(machine({"t": dict[str, wider], "n": wider}, {"n": 1}), before=old).migrate()
    assert new(lambda m: repr([m.t["a"], m.n])) == ("[5.0, 1.0]" if wider is float else "[5, 1]")
    new(lambda m: m.t.update(b=6, c=value))
    back = Bench(narrow, before=new)
    with pytest.raises(TryAgain, match="only another release"):
        back(lambda m: m.t["c"])
    with pytest.raises(CommandError, match=r"t\['c'\] cannot be read.*correct or delete"):
        back.migrate()
    back(lambda m: m.t.__delitem__("c"))
    assert back.migrate()(lambda m: repr([m.t["a"], m.t["b"]])) == "[5, 6]"


def test_an_assigned_item_keeps_unknown_fields_unless_its_key_was_removed() -> None:
    old, new = (make_dataclass("R", [("a", int), *more]) for more in ([], [("b", int, 0)]))
    first = Bench(machine({"t": dict[str, new]})).migrate()
    first(lambda m: m.t.update(kept=new(1, 7), removed=new(1, 8)))
    second = Bench(machine({"t": dict[str, old]}), before=first)
    second(lambda m: m.t.update(kept=old(2)))
    second(lambda m: (m.t.pop("removed"), m.t.update(removed=old(2))))
    third = Bench(machine({"t": dict[str, new]}), before=second)
    assert third(lambda m: m.t.copy()) == {"kept": new(2, 7), "removed": new(2, 0)}


def test_a_single_value_keeps_unknown_fields_unless_it_was_set_to_none() -> None:
    old, new = (make_dataclass("R", [("a", int), *more]) for more in ([], [("b", int, 0)]))
    names = "kept", "emptied", "returned"
    first = Bench(machine(dict.fromkeys(names, new | None))).migrate()
    first(lambda m: [setattr(m, name, new(at, 7)) for at, name in enumerate(names)])

    def assign(m):
        before, m.returned, m.emptied = m.returned, None, None
        m.kept, m.emptied, m.returned = old(5), old(6), before

    second = Bench(machine(dict.fromkeys(names, old | None)), before=first)
    second(assign)
    third = Bench(machine(dict.fromkeys(names, new | None)), before=second)
    assert third(lambda m: [m.kept, m.emptied, m.returned]) == [new(5, 7), new(6, 0), new(2, 7)]


def test_an_empty_field_is_retyped_only_once_its_class_is_in_charge() -> None:
    old = Bench(narrow := machine({"t": dict[str, int]})).migrate()
    new = Bench(machine({"t": dict[str, str]}), before=old)
    new.lineage.examine()
    with pytest.raises(TryAgain, match="once all nodes run it"):
        new(lambda m: m.t.update(a="x"))
    new.migrate()(lambda m: m.t.update(a="x"))
    with pytest.raises(CommandError, match="stored as str, but declared as int"):
        Bench(narrow, before=new).migrate()


class Ticket(BaseModel):
    subject: Annotated[str, Stored(name="title")]
    channel: Annotated[str, Stored(missing="mail")]


@dataclass
class Note:
    text: Annotated[str, Stored(name="body")]


class Office(Machine):
    latest: Annotated[Ticket | None, Stored(name="last")] = None
    notes: Annotated[dict[int, Note], Stored(name="memos")]

    @write
    def put(self, ticket: Ticket) -> list[str]:
        self.latest = ticket
        return sorted(ticket.model_fields_set)

    @write
    def note(self, note: Note) -> Note:
        self.notes = {1: note}
        return self.notes[1]


FEES = """
from dataclasses import dataclass
from typing import Annotated
import pydantic
from pyraft_fast import Machine, Stored, write

@dataclass
class Charge:
    fee: int = 0

@dataclass
class Bill:
    charge: Charge | None

class Desk(Machine):
    @write
    def pay(self, bill: Bill) -> None: ...
"""
APART = 'fee: Annotated[int, Stored(name="fee2")]'


@pytest.mark.parametrize(
    "header",
    [
        "@dataclass\nclass Charge",
        "@pydantic.dataclasses.dataclass\nclass Charge",
        "class Charge(pydantic.BaseModel)",
    ],
)
def test_a_field_that_is_stored_apart_takes_nothing_from_its_namesake(header: str) -> None:
    old, new = {"__name__": __name__}, {"__name__": __name__}
    source = FEES.replace("@dataclass\nclass Charge", header)
    exec(compile(source, "old", "exec", dont_inherit=True), old)
    exec(compile(source.replace("fee: int", APART), "new", "exec", dont_inherit=True), new)
    sender, receiver = (shape_of(one["Desk"]).methods["pay"] for one in (old, new))
    form, bill = receiver.parameters[0].form, old["Bill"](old["Charge"](fee=2500))

    def fees(method: Any, given: Any) -> set[int]:
        word = method.words((given,), {})[1]
        taken = ArgumentIntake(form, "bill").accept(word, True), form.read(word, True)
        answer = method.parameters[0].form.reply(given, True)
        return {one.charge.fee for one in (*taken, form.take(answer))}

    assert fees(sender, bill) == {0}
    assert fees(receiver, new["Bill"](new["Charge"](fee=25))) == {25}
    assert fees(receiver, {"charge": {"fee": 25}}) == {25}
    assert form.read('{"charge":{"fee":25}}').charge.fee == 25


def test_people_see_the_names_of_the_class() -> None:
    with Cluster(Office, nodes=1) as cluster:
        assert cluster[Office].put(Ticket(subject="a", channel="b")) == ["channel", "subject"]
        cluster.command("office.put", '{"subject":"jam"}')
        for name in ("text", "body"):
            assert cluster.command("office.note", f'{{"{name}":"hi"}}') == {"text": "hi"}
        shown = cluster.command("RAFT.STATE", "office")
        assert '"latest": {"type": "Ticket | None", "value": {"subject": "jam", "channel"' in shown
        assert '"notes"' in shown and "memos" not in shown
        assert next(cluster.node.changes(Office)).value.keys() == {"latest", "notes"}


@pytest.mark.parametrize(
    ("fields", "message"),
    [
        ([("a", Annotated[str, Stored(name="b")] | None)], "around the whole type"),
        ([("a", Annotated[Note, Stored(name="b")] | None)], "around the whole type"),
        ([("a", list[Annotated[str, Stored(name="b")]])], "around the whole type"),
        ([("a", Annotated[str, Stored(name="b")]), ("b", str)], "under the same name"),
        ([("a", Annotated[int, Stored(missing="x")])], "R.a cannot have 'x'"),
    ],
)
def test_a_stored_that_makes_no_sense_is_refused(fields: list[Any], message: str) -> None:
    with pytest.raises(ConfigError, match=message):
        shape_of(machine({"t": dict[str, make_dataclass("R", fields)]}))


class Euros(Machine, name="bank"):
    balance: int = 0
    timers: Timers

    @write
    def promise(self, euros: int) -> None:
        self.timers.after(60).credit(euros)

    @write
    def credit(self, euros: int) -> None:
        self.balance += euros

    @read
    def get(self) -> int:
        return self.balance


def test_a_migration_must_say_what_the_arguments_of_its_timers_mean() -> None:
    class Forgetful(Euros, name="bank", version=2): ...

    class Cents(Euros, name="bank", version=2, earlier=[Euros]):
        @converts("timers")
        @staticmethod
        def to_cents(old: Timer) -> Timer:
            return replace(old, arguments=[old.arguments[0] * 100])

    with Cluster(Euros, nodes=1) as cluster:
        cluster[Euros].promise(50)
        with pytest.raises(CommandError, match=r"wait for 'credit' .*@converts\('timers'\)"):
            cluster.upgrade(Forgetful)
        cluster.upgrade(Cents)
        cluster.pass_time(61)
        assert cluster[Cents].get() == 5000


def test_a_timer_whose_argument_was_renamed_waits_for_the_advice() -> None:
    timed = (
        PROGRAM
        + """
    timers: Timers

    @write
    def later(self) -> None:
        self.timers.after(5).post(Letter(text="hi"))

    @write
    def post(self, letter: Letter) -> None:
        self.tickets[1].title = letter.text
"""
    )
    timed = timed.replace("class Desk", "@dataclass\nclass Letter:\n    text: str = ''\nclass Desk")
    renamed = timed.replace("text", "body")
    with Cluster(first := desk(timed), nodes=1) as cluster:
        cluster[first].fill()
        cluster[first].later()
        with pytest.raises(CommandError, match="has a timer for 'post'") as refusal:
            deployed(cluster, renamed)
        cluster.pass_time(6)
        line = re.findall(r"Stored\(.*?\)", str(refusal.value))[0]
        fixed = renamed.replace("body: str", f"body: Annotated[str, {line}]")
        deployed(cluster, fixed)
        cluster.pass_time(10)
        assert "title='hi'" in deployed(cluster, fixed)


REMINDING = """
    timers: Timers

    @write
    def later(self) -> None:
        self.timers.after(5).remind()

    @write
    def remind(self) -> None:
        self.tickets[1].title = "reminded"
"""


def test_timers_that_a_rollback_leaves_behind_are_reported_and_kept(cluster: Cluster) -> None:
    cluster.upgrade(timed := desk(PROGRAM + REMINDING))
    cluster[timed].later()
    deployed(cluster, PROGRAM)
    cluster.pass_time(10)
    assert "its timers do not run" in str(cluster.plan(desk(PROGRAM))["changes"])
    assert "reminded" not in deployed(cluster, PROGRAM)
    deployed(cluster, PROGRAM + REMINDING)
    cluster.pass_time(1)
    assert "reminded" in deployed(cluster, PROGRAM + REMINDING)


def test_the_advice_for_a_renamed_field_of_timers_keeps_them(cluster: Cluster) -> None:
    cluster.upgrade(timed := desk(PROGRAM + REMINDING))
    cluster[timed].later()
    renamed = PROGRAM + REMINDING.replace("timers", "alarms")
    line = advised(cluster, renamed)[0].replace("...", "Timers")
    deployed(cluster, renamed := renamed.replace("alarms: Timers", line))
    cluster.pass_time(10)
    assert "reminded" in deployed(cluster, renamed)


def test_after_keeps_its_delay_and_at_its_time_when_the_clock_is_set_back() -> None:
    run = Bench(Euros).migrate()
    run.store.now_ms = 10**12
    run(lambda m: (m.timers.after(5, key="a").credit(1), m.timers.at(m.now, key="b").credit(1)))
    run.store.agree(run.store.agreement._replace(shift_ms=-7_200_000))
    calls = run.versions.earliest_timers(run.store.wall_ms, 10)
    assert [(key, due_ms - run.store.wall_ms) for _, key, due_ms, *_ in calls] == [
        ("a", 5000),
        ("b", 7_200_000),
    ]


class Accounts(Machine):
    users: dict[int, str]

    @write
    def add(self, id: int, name: str) -> int:
        self.users[id] = name
        return len(self.users)


class Front(Accounts): ...


class EmptyFront(Front, name="front", version=2, earlier=[Front], drops=["users"]):
    def migrate(self, version: int) -> None:
        for id, name in self.users.items():
            self.other(Accounts).add(id, name)


@pytest.mark.parametrize("count", sample(1, [1, 2500]))
def test_a_new_machine_waits_for_the_migration_that_fills_it(count: int) -> None:
    old = Bench(Front).migrate()
    old(lambda m: m.users.update(dict.fromkeys(range(count), "ann")))
    run = Bench(EmptyFront, Accounts, before=old)
    with pytest.raises(TryAgain, match="waits for the migration of front"):
        run.command("accounts.add", -1, "bob")
    assert "accounts waits" in run.versions.standing()["machines_waiting"]
    if count > 2000:  # as on a real node
        with pytest.raises(CommandError, match="cannot walk more than 2,000 items"):
            run.migrate()
    else:
        assert run.migrate().command("accounts.add", -1, "bob") == 2


def test_a_caller_catches_its_own_copy_of_an_earlier_error() -> None:
    old_error, new_error = (type("Missing", (LookupError,), {}) for _ in range(2))

    def fail(self: Any) -> None:
        raise old_error

    first = machine({"n": int}, {"n": 0, "fail": read(fail), "__module__": __name__})
    second = machine({"n": int}, {"fail": read(since=1)(fail)}, version=2, earlier=[first])
    with Cluster(second, nodes=1) as cluster, pytest.raises(new_error):
        cluster.node.sync[second].fail()


def two_releases(fields: Any) -> tuple[Any, Any, Bench]:
    """A record without `owner`, one with it, and a bench with the second."""
    old, new = (make_dataclass("R", [*fields, *more]) for more in ([], [("owner", str, "")]))
    return old, new, Bench(machine({"t": dict[str, new]})).migrate()


def owners(new: Any, before: Bench) -> dict[str, str]:
    run = Bench(machine({"t": dict[str, new]}), before=before)
    return run(lambda m: {key: item.owner for key, item in m.t.items()})


def test_items_that_become_like_each_other_keep_their_own_unknown_fields() -> None:
    old, new, first = two_releases([("cents", int)])
    first(lambda m: m.t.update(a=new(10, "ann"), b=new(5, "bob")))
    second = Bench(machine({"t": dict[str, old]}), before=first)
    second(lambda m: m.t.update(a=old(m.t["a"].cents - 5), b=old(m.t["b"].cents + 5)))
    assert owners(new, second) == {"a": "ann", "b": "bob"}


def test_a_key_that_its_model_ignores_is_not_stored() -> None:
    def put(self: Any, value: Any) -> None:
        self.t["a"] = value

    put.__annotations__ = {"value": Ticket}
    with Cluster(machine({"t": dict[str, Ticket]}, {"put": write(put)}), nodes=1) as cluster:
        data = {"title": "x", "channel": "y", "@given": []}
        for name in ("m.put", "m.put@1"):
            cluster.command(name, json.dumps({**data, "extra": 1}))
            stored = cluster.leader.node.store.databases.enter("m.t").data["a"]
            assert "extra" not in decode(stored)


def test_a_second_rename_must_name_the_stored_field(cluster: Cluster) -> None:
    source = PROGRAM.replace("title", "topic")
    wrong = source.replace("topic: str", 'topic: Annotated[str, Stored(name="subject")]')
    assert advised(cluster, wrong)[0] == 'topic: Annotated[str, Stored(name="title")]'


def test_a_converter_must_see_a_field_that_its_stale_class_lacks(cluster: Cluster) -> None:
    stale = desk(PROGRAM.replace("    votes: int = 0\n", ""))
    cluster.upgrade(stale)
    old, new = (shape_of(kind).tables["tickets"][1].kind for kind in (stale, desk(PROGRAM)))

    def convert(ticket: Any) -> Any:
        return new(title=ticket.title)

    convert.__annotations__ = {"ticket": old}
    body = {"__annotations__": {"tickets": dict[int, new]}, "step": converts("tickets")(convert)}
    with pytest.raises(CommandError, match=r"tickets\[\].votes is stored"):
        cluster.upgrade(type("Desk", (stale,), body, version=2, earlier=[stale]))


PAIR = [("x", int), ("y", int)]


@pytest.mark.parametrize(
    ("old", "new", "message"),
    [
        (NamedTuple("P", PAIR), NamedTuple("P", PAIR[::-1]), "move it back"),
        (NamedTuple("P", PAIR), NamedTuple("P", PAIR[1:]), "position. Undo the change"),
        (*(make_dataclass("P", PAIR[:count], frozen=True) for count in (2, 1)), "elements apart"),
    ],
)
def test_a_change_that_would_mix_up_values_is_refused(old: Any, new: Any, message: str) -> None:
    before = Bench(machine({"t": set[old]})).migrate()
    before(lambda m: m.t.add(old(1, 2)))
    with pytest.raises(CommandError, match=message):
        Bench(machine({"t": set[new]}), before=before).migrate()


def test_parameters_cannot_change_places() -> None:
    move = "    timers: Timers\n    @write\n    def move(self, one: int, two: int) -> None:\n"
    timed = PROGRAM + move + "        if one: self.timers.after(5).move(one=0, two=0)"
    swapped = desk(timed.replace("one: int, two: int", "two: int, one: int"))
    with Cluster(first := desk(timed), nodes=1) as cluster:
        cluster[first].move(1, 2)
        with pytest.raises(CommandError, match="one stored as argument 1, but declared as arg"):
            cluster.upgrade(swapped)
        cluster.upgrade(first)
        cluster.pass_time(6)
        with pytest.raises(CommandError, match="callers would be misread"):
            cluster.upgrade(swapped)


def test_a_leader_returns_a_call_whose_parameters_have_changed_places() -> None:
    """The stage runs another node's call only if both have the same code for it."""

    def code(parameters: str) -> int:
        kind = desk(f"{PROGRAM}    @write\n    def pay(self, {parameters}) -> None: ...")
        return Bench(kind).versions.executor.schema_checksums["desk.pay"]

    assert code("by: str, to: str, cents: int") != code("to: str, by: str, cents: int")
    assert code("by: str, to: str, cents: int") == code("by: str, to: str, amount: int")


def test_the_advice_guesses_nothing_among_several_renames(cluster: Cluster) -> None:
    two = PROGRAM.replace("    votes: int = 0", "    votes: int = 0\n    body: str = 'text'")
    deployed(cluster, two)
    lines = advised(cluster, two.replace("title", "subject").replace("body", "text"))
    assert {*lines[::2]} == {'Stored(name="title")', 'Stored(name="body")'}


OLD, NEW = (make_dataclass("R", [("a", int), *more], frozen=True) for more in ([], [("b", int, 0)]))


def test_a_key_inside_an_item_cannot_gain_a_field() -> None:
    old, new = (describe(ValueType(dict[kind, int], "t").codec) for kind in (OLD, NEW))
    evolution = Evolution({}, {}, ())
    evolution.compare_field("t", old, new)
    assert [*map(str, evolution.losses)] == ["t.keys().b is new, but keys are stored without it"]


def test_an_older_release_does_not_merge_the_elements_of_a_set() -> None:
    first = Bench(machine({"t": dict[str, set[NEW]]})).migrate()
    first(lambda m: m.t.update(apart={NEW(1, 7), NEW(2, 8)}, alike={NEW(1, 7), NEW(1, 8)}))
    second = Bench(machine({"t": dict[str, set[OLD]]}), before=first)
    assert second(lambda m: len(m.t["apart"])) == 2
    with pytest.raises(TryAgain, match="differ only in a field"):
        second(lambda m: m.t["alike"].add(OLD(3)))


CENTS = "    def cents(old: int) -> int: return old * 100\n"
CONVERTER = f'    @converts("opened")\n    @staticmethod\n{CENTS}'
SECOND = "class Desk({}Desk, version=2, earlier=[First]):\n"


@pytest.mark.parametrize(
    "source",
    [
        SECOND.format("") + f'    @staticmethod\n    @converts("opened")\n{CENTS}',
        f"class Mixin:\n{CONVERTER}{SECOND.format('Mixin, ')}    pass",
        f"class Base(Machine):\n{CONVERTER}{SECOND.format('Base, ')}    pass",
        f"{SECOND.format('')}{CONVERTER}{SECOND.format('')}    pass",
    ],
)
def test_a_converter_runs_once_wherever_it_is_declared(cluster: Cluster, source: str) -> None:
    source = f"from pyraft_fast import converts\n{PROGRAM}First = Desk\n{source}\n"
    assert deployed(cluster, source) == SHOWN.replace("7", "700")
    third = "class Desk(Desk, version=3, earlier=[Desk]): pass"
    assert deployed(cluster, source + third) == SHOWN.replace("7", "700")


def test_a_mixins_migrate_does_not_run_again() -> None:
    def migrate(self, version: int) -> None:
        self.n *= 100

    first = machine({"n": int}, {"n": 1})
    general = type("General", (), {"migrate": migrate})
    second = type("M", (general, first), {}, version=2, earlier=[first])
    third = type("M", (second,), {}, version=3, earlier=[second])
    before = Bench(second, before=Bench(first).migrate()).migrate()
    with pytest.raises(CommandError, match="has run for version 2"):
        Bench(third, before=before).migrate()


def test_a_write_cannot_take_an_unreadable_item_for_a_missing_one() -> None:
    def deposit(self) -> None:
        try:
            self.t["a"] += 5
        except Exception:
            self.t["a"] = 5

    narrow = machine({"t": dict[str, int]}, {"deposit": write(deposit)})
    wide = Bench(machine({"t": dict[str, int | None]}), before=Bench(narrow).migrate()).migrate()
    wide(lambda m: m.t.update(a=None))
    with pytest.raises(TryAgain, match="only another release"):
        Bench(narrow, before=wide).command("m.deposit")


NARROW, WIDE = Enum("State", "NEW"), Enum("State", "NEW REFUNDED")


@pytest.mark.parametrize("is_array", [False, True])
@pytest.mark.parametrize(
    ("narrow", "wide", "value"), [(NARROW, WIDE, WIDE.REFUNDED), (str, str | None, None)]
)
def test_no_index_overlooks_an_item_of_another_release(narrow, wide, value, is_array) -> None:
    def shop(state):
        make = NamedTuple if is_array else make_dataclass
        order = make("Order", [("invoice", int), ("state", state)])
        body = {"by_invoice": Index("t", "invoice", unique=True), "by_state": Index("t", "state")}
        return machine({"t": dict[str, order]}, body), order

    (first, old), (second, new) = shop(narrow), shop(wide)
    after = Bench(second, before=Bench(first).migrate()).migrate()
    after(lambda m: m.t.update(a=new(7, value)))
    back, usual = Bench(first, before=after), "new" if narrow is str else NARROW.NEW
    for query in (lambda m: m.by_invoice.get(7), lambda m: m.by_state.count()):
        with pytest.raises(TryAgain, match="only another release"):
            back(query)
    with pytest.raises(TryAgain if is_array else Duplicate):
        back(lambda m: m.t.update(b=old(7, usual)))
    back(lambda m: m.t.update(a=old(8, usual)))
    assert back(lambda m: m.by_state.count()) == 1


@pytest.mark.parametrize("walk", [list, lambda table: list(table.items())])
def test_a_loop_cannot_overlook_a_key_of_another_release(walk) -> None:
    narrow = machine({"t": dict[NARROW, int]})
    wide = Bench(machine({"t": dict[WIDE, int]}), before=Bench(narrow).migrate()).migrate()
    wide(lambda m: m.t.update({WIDE.REFUNDED: 1}))
    with pytest.raises(TryAgain, match=r"a key of m\.t"):
        Bench(narrow, before=wide)(lambda m: walk(m.t))


def test_a_converter_must_name_its_field() -> None:
    source = SECOND.format("") + CONVERTER.replace('("opened")', "")
    with pytest.raises(ConfigError, match="names no field"):
        shape_of(desk(f"from pyraft_fast import converts\n{PROGRAM}First = Desk\n{source}"))


def test_the_feed_waits_for_generated_defaults_and_makes_none_up() -> None:
    added = "id", UUID, field(default_factory=uuid4)
    old, new = (make_dataclass("R", [("a", int), *more]) for more in ([], [added]))
    first = Bench(machine({"t": dict[str, old]})).migrate()
    first(lambda m: m.t.update(a=old(1)))
    second = Bench(kind := machine({"t": dict[str, new]}), before=first)
    look = second.node.machines.reading(kind, lambda m: "started")
    with pytest.raises(TryAgain, match="waiting for the default"):
        look()
    second.migrate()
    assert look() == "started"


@pytest.mark.parametrize(("is_on", "note"), [(True, "a fraction"), (False, "Decimal")])
def test_an_int_release_reads_whole_decimals_only_if_they_are_stored_as_ints(is_on, note) -> None:
    evolution = Evolution(has_whole_decimals=is_on)
    evolution.compare_field("total", {"int": {}}, {"Decimal": {}})
    assert evolution.widened == {"total": f"can be {note}"}
