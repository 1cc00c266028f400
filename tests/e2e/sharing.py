"""Workers for tests of a shared node: processes of one server, which run what a test sends them."""

import contextlib
import importlib
import logging
import multiprocessing
import os
import threading
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from multiprocessing.connection import Connection
from pathlib import Path
from typing import Any

import pytest

from pyraft_fast import Index, Machine, Node, Table, read, write
from tests.e2e.cluster import WAIT_SECONDS, eventually, free_port


@dataclass
class Item:
    price: int
    picture: bytes = b""


class SoldOut(Exception):
    def __init__(self, name: str) -> None:
        super().__init__(f"no {name} is left")
        self.name = name


class Shop(Machine):
    items: Table[str, Item]
    jobs: dict[str, str]
    count: int = 0
    by_price: Index[Item] = Index("items", "price")

    @write
    def up(self) -> int:
        self.count += 1
        return self.count

    @write
    def put(self, name: str, item: Item) -> Item:
        self.items.set(name, item, keep_expiry=False)
        return item

    @write
    def expire(self, name: str, seconds: float) -> None:
        self.items.expire(name, seconds)

    @write
    def sell(self, name: str) -> None:
        if self.items.pop(name, None) is None:
            raise SoldOut(name)

    @read
    def get(self, name: str) -> Item:
        return self.items[name]

    @write
    def offer(self, job: str) -> None:
        self.jobs[job] = job

    @write(waits=True)
    def take(self) -> str:
        if not self.jobs:
            self.wait()
        return self.jobs.popitem()[1]


def shared_node(folder: Path, port: int, **settings: Any) -> Node:
    node = Node("1", f"127.0.0.1:{port}", folder=folder, machines=[Shop], **settings)
    node.is_shared = True
    return node


def _work(pipe: Connection, folder: Path, port: int, settings: dict[str, Any]) -> None:
    logging.basicConfig(level=logging.INFO)
    importlib.import_module(os.environ.get("SHOP_IMPORTS", "os"))
    node = shared_node(folder, port, **settings)
    node.start()
    pipe.send(os.getpid())
    while (function := pipe.recv()) is not None:
        pipe.send(function(node))


class Worker:
    """A process that starts the node, as uvicorn's workers do. The test's process is related."""

    def __init__(self, folder: Path, port: int, **settings: Any) -> None:
        context = multiprocessing.get_context("spawn")
        self._pipe, theirs = context.Pipe()
        self.process = context.Process(target=_work, args=(theirs, folder, port, settings))
        self.process.start()
        theirs.close()
        self.pid = self._receive()

    def _receive(self) -> Any:
        assert self._pipe.poll(WAIT_SECONDS), "the worker is silent"
        return self._pipe.recv()

    def run(self, function: Callable[[Node], Any]) -> Any:
        self._pipe.send(function)
        return self._receive()

    def end(self) -> None:
        """Let its program return, without a word to the node."""
        self._pipe.send(None)
        self.process.join(WAIT_SECONDS)
        assert self.process.exitcode == 0

    def kill(self) -> None:
        self.process.kill()
        self.process.join()
        self._pipe.close()


class Server:
    """Starts workers and nodes on one folder, and ends them all."""

    def __init__(self, folder: Path) -> None:
        self.folder, self.port = folder, free_port()
        self.undo = contextlib.ExitStack()

    def worker(self, **settings: Any) -> Worker:
        worker = Worker(self.folder, self.port, **settings)
        self.undo.callback(worker.kill)
        return worker

    def node(self, **settings: Any) -> Node:
        return self.undo.enter_context(shared_node(self.folder, self.port, **settings))


@pytest.fixture
def server(tmp_path: Path) -> Iterator[Server]:
    made = Server(tmp_path / ("a long path " * 10))
    with made.undo:
        yield made
    eventually(lambda: not [t for t in threading.enumerate() if t.name.startswith("pyraft")])


def owner_of(node: Node) -> int:
    return int(node.engine.status.fetch_info()["process_id"])
