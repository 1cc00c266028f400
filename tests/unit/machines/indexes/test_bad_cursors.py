"""A bad cursor raises InvalidCursor, so that a web service can tell it from a bug of its own."""

from pathlib import Path

import pytest
from flask import Flask, request

from pyraft_fast import Index, Machine, Node, Page, Timers, read, write
from pyraft_fast.client import Client
from pyraft_fast.errors import CommandError, InvalidCursor
from pyraft_fast.machines._indexes.entries import write_cursor
from pyraft_fast.testing import Cluster
from tests.e2e.cluster import free_port


class Shelf(Machine):
    blobs: dict[bytes, int]
    places: dict[tuple[int, int], int]
    by_blob: Index[int] = Index.by_key("blobs")
    by_place: Index[int] = Index.by_key("places")
    timers: Timers

    @read
    def page(self, after: str | None = None) -> Page[int]:
        self.by_blob.page_items(after=after)
        return self.by_place.page(after=after)

    @write
    def walk(self, after: str) -> None:
        self.by_place.page(after=after)


@pytest.mark.parametrize(
    "cursor",
    [
        "x",
        "é",
        "W10",
        write_cursor([1], "a"),
        write_cursor([], None),
        write_cursor([], "[" * 10**5),
    ],
    ids=["no base64", "no ASCII", "empty", "another index", "no name", "deeply nested key"],
)
def test_a_web_service_can_answer_a_bad_cursor_with_400(cluster: Cluster, cursor: str) -> None:
    shelf = cluster.node.retrying().sync[Shelf]
    app = Flask(__name__)
    app.get("/")(lambda: shelf.page(request.args.get("after")).items)
    app.errorhandler(InvalidCursor)(lambda error: ({"error": str(error)}, 400))

    assert app.test_client().get("/").status_code == 200
    assert app.test_client().get("/", query_string={"after": cursor}).status_code == 400


def test_a_bad_cursor_into_timers_has_the_same_class(cluster: Cluster) -> None:
    cluster[Shelf].page()
    with pytest.raises(InvalidCursor):
        cluster.send("raft.timers", "shelf.timers", "x")


def test_a_bad_position_is_an_invalid_cursor(cluster: Cluster) -> None:
    with pytest.raises(InvalidCursor):
        cluster.node.changes(Shelf, since="x")


@pytest.mark.process
@pytest.mark.smoke
def test_every_caller_of_a_real_node_gets_the_class(tmp_path: Path) -> None:
    address = f"127.0.0.1:{free_port()}"
    with (
        Node("1", address, folder=str(tmp_path), machines=[Shelf]) as node,
        Client(address) as client,
    ):
        for call in (
            node.sync[Shelf].page,
            node.retrying().sync[Shelf].walk,
            client[Shelf].page,
            client[Shelf].walk,
            lambda cursor: client.command("shelf.page", cursor),
            lambda cursor: client.command("raft.timers", "shelf.timers", cursor),
        ):
            with pytest.raises(InvalidCursor, match="'x' is not a cursor") as raised:
                call("x")
            assert isinstance(raised.value, CommandError)
            assert raised.value.wire().startswith("ERR ")
