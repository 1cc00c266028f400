"""Before a switch, `since` serves no call that the old class would refuse or cut short."""

from __future__ import annotations

from dataclasses import dataclass

import pytest

from pyraft_fast import Machine, converts, read, write
from tests.sim.cluster import Cluster


@dataclass
class Doc:
    name: str


@dataclass
class PagedDoc:
    name: str
    pages: int = 1


class Office(Machine):
    docs: dict[str, Doc]

    @write
    def attach(self, id: str, doc: Doc) -> None:
        self.docs[id] = doc

    @read
    def count(self) -> int:
        return len(self.docs)


class PagedOffice(Machine, name="office", version=2, earlier=[Office]):
    docs: dict[str, PagedDoc]

    @converts("docs")
    @staticmethod
    def with_pages(old: Doc) -> PagedDoc:
        return PagedDoc(old.name)

    @write(since=1)
    def attach(self, id: str, doc: PagedDoc, channel: str = "desk") -> None:
        self.docs[id] = doc

    @read(since=1)
    def count(self, pages_min: int = 0) -> int:
        return sum(doc.pages >= pages_min for doc in self.docs.values())


class Desk(Machine):
    @write
    def forward(self) -> None:
        self.other(PagedOffice).attach("c", PagedDoc("plan", 7))


def test_new_fields_and_parameters_wait_for_the_switch() -> None:
    old, new = '{"name": "plan"}', '{"name": "plan", "pages": 7}'
    calls = [
        ["office.attach@1", "a", new],
        ["office.attach@1", "b", old, "web"],
        ["office.count@1", 7],
        ["desk.forward"],
    ]
    with Cluster(machines=[Office, Desk]) as cluster:
        cluster.client().call("office.attach", "first", old)
        upgraded = cluster.restart(cluster.follower(), machines=[PagedOffice, Desk])
        cluster.wait_ready()
        client = cluster.client(upgraded)
        client.call("office.attach@1", "second", old)
        assert client.call("office.count@1") == 2
        assert client.send("office.count@1", 1, 2).error.startswith("ERR wrong number")
        for words in calls:
            assert client.send(*words).error.startswith("TRYAGAIN"), words
        for node in cluster.others(upgraded):
            cluster.restart(node, machines=[PagedOffice, Desk])
            cluster.wait_ready()
        cluster.run(5)
        for words in calls:
            client.call(*words)
        assert client.call("office.count@1", 7) == 2


@dataclass
class EitherDoc:
    name: str
    pages: int = 1


class CarefulOffice(PagedOffice, name="office", version=2, earlier=[Office]):
    @converts("docs")
    @staticmethod
    def with_pages(old: EitherDoc) -> PagedDoc:
        return PagedDoc(old.name, old.pages)


@pytest.mark.parametrize("pages", [1, 7])
def test_a_converter_cannot_lose_a_field_that_an_old_node_has_stored(pages: int) -> None:
    with Cluster(1, machines=[Office]) as cluster:
        cluster.client().call("office.attach@1", "a", f'{{"name": "plan", "pages": {pages}}}')
        cluster.restart(cluster.leader(), machines=[PagedOffice])
        cluster.run(5)
        problem = cluster.client().info()["raft_migrations_failed"]
        assert ("has stored 'pages'" in problem) == (pages != 1)
        if problem:
            cluster.restart(cluster.leader(), machines=[CarefulOffice])
            cluster.run(5)
        assert cluster.client().call("office.count@1", pages) == 1
