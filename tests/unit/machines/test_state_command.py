"""RAFT.STATE shows what a machine has stored."""

import json
from collections import Counter, deque
from collections.abc import Iterator
from datetime import date
from typing import Any

import pytest
from pydantic import BaseModel

from pyraft_fast import Machine, write
from pyraft_fast.errors import CommandError
from pyraft_fast.machines._state.tables import StoredDict
from pyraft_fast.machines._state_report import PAGE_BYTES, VALUE_BYTES_MAX
from pyraft_fast.testing import Cluster


class Diary(Machine):
    days: dict[date, str]
    grid: dict[str, dict[tuple[int, int], bytes]]
    is_open: bool = True
    owner: str

    @write
    def note(self, day: date, text: str) -> None:
        self.days[day] = text
        self.grid["a"] = {(1, 2): b"\xff"}


@pytest.fixture
def cluster() -> Iterator[Cluster]:
    with Cluster(Diary) as made:
        made[Diary].note(date(2030, 1, 1), "new year")
        yield made


def state(cluster: Cluster, *words: Any) -> Any:
    return json.loads(cluster.command("raft.state", "diary", *words))["fields"]


def test_all_fields_are_shown_with_their_types(cluster: Cluster) -> None:
    fields = state(cluster)
    assert fields["is_open"] == {"type": "bool", "value": True}
    assert fields["owner"] == {"type": "str"}
    assert fields["days"] == {
        "type": "dict[date, str]",
        "count": 1,
        "items": [["2030-01-01", "new year"]],
        "next": 0,
    }
    assert fields["grid"]["count"] == len(fields["grid"]["items"]) == 1


def test_an_item_is_found_by_its_key_as_text(cluster: Cluster) -> None:
    assert state(cluster, "days", "ITEM", "2030-01-01")["days"]["items"][0][1] == "new year"
    assert state(cluster, "days", "ITEM", "2030-01-02")["days"]["items"] == []


def test_large_values_are_cut_and_end_a_page_early(cluster: Cluster) -> None:
    for day in range(2, 12):
        cluster[Diary].note(date(2030, 1, day), "x" * 2 * VALUE_BYTES_MAX)
    page = state(cluster, "days")["days"]
    assert len(json.dumps(page)) < 2 * PAGE_BYTES and page["items"][1][1].endswith("(cut)")
    after = state(cluster, "days", "FROM", page["next"])["days"]
    assert after["items"][0][0] == f"2030-01-{len(page['items']) + 1:02}"


@pytest.mark.parametrize(
    ("words", "error"),
    [
        ("dairy", "it has diary"),
        ("diary weeks", "it has is_open, owner, days, grid"),
        ("diary owner FROM 0", "is not a dict"),
        ("diary days ITEM never", "keys of diary.days are date"),
        ("diary days FROM", "syntax error"),
    ],
)
def test_a_mistake_is_named(cluster: Cluster, words: str, error: str) -> None:
    with pytest.raises(CommandError, match=error):
        cluster.command("raft.state", *words.split())


class Visit(BaseModel):
    guest: str
    nights: int = 1


class Hotel(Machine):
    visits: deque[Visit]
    guests: Counter[str]
    count = 0

    @write
    def visit(self, guest: str) -> None:
        self.visits.append(Visit(guest=guest))
        self.guests[guest] += 1
        self.count += 1


def test_models_containers_and_fields_without_annotation_are_shown() -> None:
    with Cluster(Hotel) as cluster:
        cluster[Hotel].visit("ada")
        fields = json.loads(cluster.command("raft.state", "hotel"))["fields"]
    assert fields["visits"]["value"] == [{"guest": "ada", "nights": 1}]
    assert (fields["guests"]["items"], fields["count"]["value"]) == ([["ada", 1]], 1)


@pytest.mark.from_source
def test_a_late_page_does_not_walk_the_earlier_ones(monkeypatch: pytest.MonkeyPatch) -> None:
    with Cluster(Hotel, nodes=1) as cluster:
        for guest in "abcd":
            cluster[Hotel].visit(guest)
        monkeypatch.setattr(StoredDict, "in_order", None)
        page = json.loads(cluster.command("raft.state", "hotel", "guests", "FROM", 2))
        monkeypatch.undo()
    assert page["fields"]["guests"]["items"] == [["c", 1], ["d", 1]]
