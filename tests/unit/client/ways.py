"""One interface for both clients, so that tests can run on each. A call returns its reply."""

import asyncio
import contextlib
import os
import threading
from collections.abc import Coroutine, Iterator
from typing import Any, Final, Self
from unittest import mock

from pyraft_fast import Node
from pyraft_fast._server.shared_node import rendezvous
from pyraft_fast.client import AsyncClient, Client


class Coroutines:
    """An AsyncClient in its own event loop, behind blocking calls."""

    def __init__(self, members: Any, **options: Any) -> None:
        self._loop = asyncio.new_event_loop()
        self._thread = threading.Thread(target=self._loop.run_forever)
        self._thread.start()

        async def make() -> AsyncClient:
            return AsyncClient(members, **options)

        try:
            self.client = self.run(make())
        except BaseException:
            self._end()
            raise

    def run[T](self, work: Coroutine[Any, Any, T]) -> T:
        return asyncio.run_coroutine_threadsafe(work, self._loop).result(120)

    def command(self, name: str, *words: Any, timeout: float | None = None) -> Any:
        return self.run(self.client.command(name, *words, timeout=timeout))

    def call(self, machine: Any, name: str, *args: Any, **kwargs: Any) -> Any:
        async def ask() -> Any:
            return await getattr(self.client[machine], name)(*args, **kwargs)

        return self.run(ask())

    def close(self) -> None:
        self.run(self.client.close())

    def end(self) -> None:
        self.close()
        self._end()

    def _end(self) -> None:
        self._loop.call_soon_threadsafe(self._loop.stop)
        self._thread.join()
        self._loop.close()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.end()


class Threads(Client):
    """A Client; any thread may call."""

    def call(self, machine: Any, name: str, *args: Any, **kwargs: Any) -> Any:
        return getattr(self[machine], name)(*args, **kwargs)

    def end(self) -> None:
        self.close()


@contextlib.contextmanager
def second_worker(owner: Node) -> Iterator[Node]:
    """A node that works through a shared one, as it would in another process of the same server."""
    settings = owner.settings
    node = Node(
        owner.nid,
        owner.addr,
        folder=settings.folder,
        machines=settings.machines,
        handlers=settings.handlers,
    )
    node.is_shared = True
    with mock.patch.object(rendezvous, "peer_of", lambda _: (1, os.geteuid())):
        node.start()
    with node:
        assert not node.engine.thread.running
        yield node


WAYS: Final = {"threads": Threads, "coroutines": Coroutines}
