"""Before a switch, `since` serves no call that the old class would refuse or cut short."""

import json
from collections import OrderedDict
from dataclasses import dataclass

import pytest
from pydantic import BaseModel

from pyraft_fast import Machine, converts, read, write
from pyraft_fast.machines._versions.serving.outlines import Outlines
from pyraft_fast.protocol._plain import pack_plain
from tests.sim.cluster import Cluster


def from_python(cluster, node, name, *arguments):
    """Send a call as a Python client does. Arguments that look like JSON stand for records."""
    client = cluster.client(node)
    client.call("client", "setinfo", "calls", "packed")
    data = [json.loads(word) if str(word).startswith("{") else word for word in arguments]
    return client.send(name, pack_plain(data))


@pytest.fixture
def store_newer(monkeypatch):
    """Makes a call from a release that some node has announced, and that is then rolled back."""

    def call(cluster, *words):
        with monkeypatch.context() as patch:
            patch.setattr(Outlines, "is_declared", lambda self, record, field: True)
            from_python(cluster, cluster.leader(), *words).result()

    return call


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
            assert from_python(cluster, upgraded, *words).error.startswith("TRYAGAIN"), words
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
def test_a_converter_cannot_lose_a_field_that_an_old_node_has_stored(
    store_newer, pages: int
) -> None:
    with Cluster(1, machines=[Office]) as cluster:
        store_newer(cluster, "office.attach@1", "a", f'{{"name": "plan", "pages": {pages}}}')
        cluster.restart(cluster.leader(), machines=[PagedOffice])
        cluster.run(5)
        problem = cluster.client().info("details")["raft_migrations_failed"]
        assert ("has stored 'pages'" in problem) == (pages != 1)
        if problem:
            cluster.restart(cluster.leader(), machines=[CarefulOffice])
            cluster.run(5)
        assert cluster.client().call("office.count@1", pages) == 1


class Folder(BaseModel):
    docs: OrderedDict[str, Doc]


class PagedFolder(BaseModel):
    docs: OrderedDict[str, PagedDoc]


class Shelf(Machine):
    folders: dict[str, Folder]

    @write
    def file(self, id: str, doc: Doc) -> None:
        self.folders[id] = Folder(docs={"a": doc})

    @write
    def file_all(self, id: str, docs: OrderedDict[str, Doc]) -> None:
        self.folders[id] = Folder(docs=docs)


class PagedShelf(Machine, name="shelf", version=2, earlier=[Shelf]):
    folders: dict[str, PagedFolder]

    @converts("folders")
    @staticmethod
    def with_pages(old: Folder) -> PagedFolder:
        return PagedFolder(docs={key: PagedDoc(doc.name) for key, doc in old.docs.items()})

    @write(since=1)
    def file(self, id: str, doc: PagedDoc) -> None:
        self.folders[id] = PagedFolder(docs={"a": doc})

    @write(since=1)
    def file_all(self, id: str, docs: OrderedDict[str, PagedDoc]) -> None:
        self.folders[id] = PagedFolder(docs=docs)


@pytest.mark.parametrize(("method", "argument"), [("file", "%s"), ("file_all", '{"a": %s}')])
def test_new_fields_also_wait_in_a_type_that_only_pydantic_knows(method, argument) -> None:
    old, new = '{"name": "plan"}', '{"name": "plan", "pages": 7}'
    with Cluster(machines=[Shelf]) as cluster:
        cluster.client().call("shelf.file", "first", old)
        upgraded = cluster.restart(cluster.follower(), machines=[PagedShelf])
        cluster.wait_ready()
        client = cluster.client(upgraded)
        client.call(f"shelf.{method}@1", "second", argument % old)
        assert (
            "TRYAGAIN"
            in from_python(cluster, upgraded, f"shelf.{method}@1", "third", argument % new).error
        )


def test_a_converter_cannot_lose_a_field_in_a_type_that_only_pydantic_knows(store_newer) -> None:
    with Cluster(1, machines=[Shelf]) as cluster:
        store_newer(cluster, "shelf.file_all@1", "a", '{"a": {"name": "plan", "pages": 7}}')
        cluster.restart(cluster.leader(), machines=[PagedShelf])
        cluster.run(5)
        assert "has stored 'pages'" in cluster.client().info("details")["raft_migrations_failed"]


@dataclass
class Binder:
    pages: int
    cover: Doc


@dataclass
class PagedBinder:
    pages: int
    cover: PagedDoc


class Press(Machine):
    binders: dict[str, Binder]

    @write
    def bind(self, binder: Binder) -> None:
        self.binders["a"] = binder


class PagedPress(Machine, name="press", version=2, earlier=[Press]):
    binders: dict[str, PagedBinder]

    @converts("binders")
    @staticmethod
    def with_pages(old: Binder) -> PagedBinder:
        return PagedBinder(old.pages + 1, PagedDoc(old.cover.name))

    @write(since=1)
    def bind(self, binder: PagedBinder) -> None:
        self.binders["a"] = binder


@pytest.mark.parametrize(("own", "cover"), [(20, 1), (20, 7), (6, 7)])
def test_a_converter_cannot_lose_a_field_whose_name_another_record_has(
    store_newer, own, cover
) -> None:
    binder = json.dumps({"pages": own, "cover": {"name": "plan", "pages": cover}})
    with Cluster(1, machines=[Press]) as cluster:
        store_newer(cluster, "press.bind@1", binder)
        cluster.restart(cluster.leader(), machines=[PagedPress])
        cluster.run(5)
        problem = cluster.client().info("details")["raft_migrations_failed"]
        assert ("has stored 'pages'" in problem) == (cover != 1)


@dataclass
class SlimBinder:
    cover: PagedDoc


@dataclass
class OldSlimBinder:
    cover: Doc


class LoosePress(Machine, name="press"):
    binders: dict[str, OldSlimBinder]

    @write
    def bind(self, binder: OldSlimBinder) -> None:
        self.binders["a"] = binder


class SlimPress(Machine, name="press", version=2, earlier=[LoosePress], drops=["binders[].pages"]):
    binders: dict[str, SlimBinder]

    @converts("binders")
    @staticmethod
    def with_pages(old: OldSlimBinder) -> SlimBinder:
        return SlimBinder(PagedDoc(old.cover.name))

    @write(since=1)
    def bind(self, binder: SlimBinder) -> None:
        self.binders["a"] = binder


@pytest.mark.parametrize("cover", [1, 7])
def test_a_converter_may_lose_a_dropped_field_but_no_other_of_that_name(store_newer, cover) -> None:
    binder = json.dumps({"pages": 20, "cover": {"name": "plan", "pages": cover}})
    with Cluster(1, machines=[LoosePress]) as cluster:
        store_newer(cluster, "press.bind@1", binder)
        cluster.restart(cluster.leader(), machines=[SlimPress])
        cluster.run(5)
        problem = cluster.client().info("details")["raft_migrations_failed"]
        if cover == 1:
            assert not problem
        else:
            assert "has stored 'pages'" in problem


class Clerk(Machine):
    @write
    def bind(self) -> None:
        self.other(PagedPress).bind(PagedBinder(20, PagedDoc("plan", 7)))

    @write
    def file_all(self) -> None:
        self.other(PagedShelf).file_all("a", OrderedDict(a=PagedDoc("plan", 7)))


@pytest.mark.parametrize("command", ["clerk.bind", "clerk.file_all"])
def test_another_machine_waits_with_such_fields_too(command: str) -> None:
    with Cluster(machines=[Press, Shelf, Clerk]) as cluster:
        cluster.client().call("shelf.file_all", "first", "{}")
        cluster.client().call("press.bind", '{"pages": 1, "cover": {"name": "plan"}}')
        upgraded = cluster.restart(cluster.follower(), machines=[PagedPress, PagedShelf, Clerk])
        cluster.wait_ready()
        assert "TRYAGAIN" in cluster.client(upgraded).send(command).error


@dataclass
class Booklet:
    cover: Doc
    pages: int = 1


class Printer(Machine):
    printed: int = 0

    @write
    def one(self, booklet: Booklet) -> None:
        self.printed += booklet.pages

    @write
    def many(self, booklets: OrderedDict[str, Booklet]) -> None:
        self.printed += booklets["a"].pages


class SlimPrinter(Machine, name="printer", version=2, since=1, earlier=[Printer]):
    printed: int = 0

    @write
    def one(self, booklet: SlimBinder) -> None:
        self.printed += booklet.cover.pages

    @write
    def many(self, booklets: OrderedDict[str, SlimBinder]) -> None:
        self.printed += booklets["a"].cover.pages


class Author(Machine):
    @write
    def one(self) -> None:
        self.other(SlimPrinter).one(SlimBinder(PagedDoc("plan", 7)))

    @write
    def many(self) -> None:
        self.other(SlimPrinter).many(OrderedDict(a=SlimBinder(PagedDoc("plan", 7))))


@pytest.mark.parametrize("command", ["author.one", "author.many"])
def test_another_machine_waits_with_a_field_that_has_moved(command: str) -> None:
    with Cluster(machines=[Printer, Author]) as cluster:
        cluster.client().call("printer.one", '{"cover": {"name": "plan"}}')
        upgraded = cluster.restart(cluster.follower(), machines=[SlimPrinter, Author])
        cluster.wait_ready()
        assert "TRYAGAIN" in cluster.client(upgraded).send(command).error
