"""Workers own handler tables. Their names and attributes are those of pyraft.

The node's main worker is served on the node's port by `_server`. An additional worker listens on
its own address, using threads. It speaks RESP, or any protocol whose object has `open_io(sock)`
(see _listener.py).
"""

import socket
import ssl
import threading
from collections.abc import Callable, Iterable, Mapping
from typing import Any

from pyraft_fast._commands.acl.users import users_of
from pyraft_fast._commands.table import CALLBACKS, HandlerDict, Table
from pyraft_fast._config.passwords import passwords_in
from pyraft_fast._config.settings import Settings
from pyraft_fast._security.certificates import NodeContexts
from pyraft_fast.errors import RaftException
from pyraft_fast.worker._listener import CONNECTIONS_MAX, Listener, WorkerHost, serve
lazy from pyraft_fast.protocol.resp import resp_io


class RespProtocol:
    """Opens RESP connections on plain sockets."""

    def open_io(self, handle: socket.socket) -> Any:
        """An io object with read, write, raw_write and close on `handle`."""
        return resp_io(handle)


class Worker:
    """A handler table and, for an additional worker, a listener.

    `addr` is the "ip:port" to listen on. By default it is derived from the node's address when the
    worker is registered. `worker_offset` identifies the worker's commands in the log.

        worker = Worker()
        worker.handler["count"] = [lambda node, words: len(node.data), "r", 0, 0]
        node.regist_worker(2, worker)  # before node.start(); a node on 5010 serves it on 5012

    If the node has a password, the first command on that port must be AUTH. Only users with full
    permissions are accepted.
    """

    def __init__(self, addr: str | None = None) -> None:
        self._watchers: list[Callable[[], None]] = []
        self.table = Table(self.get_handler, self.names)
        self.handler = {}
        self.shutdown_flag = False
        self.p: Any = None
        self.addr = addr
        self.ip = ""
        self.port = 0
        self.worker_offset = 0
        self.connections_max = CONNECTIONS_MAX
        self._listener: Listener | None = None
        self._owner: WorkerHost | None = None  # it knows the current password and certificate
        if addr:
            self._set_addr(addr)

    @property
    def handler(self) -> HandlerDict:
        """The table: name -> [function, flags, min, max], or a callback or a list of callbacks.

        You can add entries while the node runs, and replace any built-in command except those about
        connections, such as AUTH and MULTI.

        The first line of a function's docstring tells permissions which arguments are keys: those
        named `key`, `newkey`, `source` or `destination`, as in "HITS key: counts visits." If an
        argument says how many keys follow, write "HITS numkeys key ...".

        A function that takes `(node, words)` has three special results. `{"quit": True}` closes the
        connection, `{"quit_after_send": value}` does so after a reply, and `{"bypass": text}` sends
        that text as it is.
        """
        return self._handler

    @handler.setter
    def handler(self, entries: Mapping[str, Any]) -> None:
        self._handler = HandlerDict(entries, self.changed)
        self.changed()

    def changed(self) -> None:
        """Clear cached lookups, here and in every worker that this one is merged into."""
        self.table.forget()
        for watcher in self._watchers:
            watcher()

    def watch(self, watcher: Callable[[], None]) -> None:
        """Call `watcher` after every change of the tables."""
        self._watchers.append(watcher)

    def names(self) -> Iterable[str]:
        """Every name in the tables, callbacks included."""
        return list(self.handler)

    def get_handler(self, name: str) -> Any:
        """The entry for a lower case name, or None."""
        return self._handler.get(name)

    def callbacks(self, name: str) -> list[Callable[..., Any]]:
        """The functions registered for a callback such as `on_leader`."""
        entry = self._handler.get(name)
        if entry is None or name not in CALLBACKS:
            return []
        items = entry if isinstance(entry, (list, tuple)) else [entry]
        return [item for item in items if callable(item)]

    def init_node(self, node: Any) -> None:
        """Prepare the node for this worker; to be overridden, called once when it is registered."""

    def set_protocol(self, p: Any) -> None:
        """Speak another protocol: an object with `open_io(sock)`."""
        self.p = p

    def _set_addr(self, addr: str) -> None:
        host, _, port = addr.rpartition(":")
        self.addr, self.ip, self.port = addr, host.strip("[]"), int(port)

    def start(self, node: Any) -> None:
        """Listen on the worker's address and serve it in threads of its own.

        Raises OSError when the address cannot be bound.
        """
        if self._listener is not None:
            return
        owner: WorkerHost = node  # the parameter is `Any`, so that overrides may declare `RaftNode`
        if self.p is None:
            self.p = RespProtocol()
        if not self.addr:
            host, _, port = str(owner.addr).rpartition(":")
            self._set_addr(f"{host}:{int(port) + self.worker_offset}")
        self.shutdown_flag = False
        self._owner = owner
        self._listener = Listener(self, owner)
        self._listener.start()

    def shutdown(self) -> None:
        """Stop listening and close every connection; returns at once."""
        self.shutdown_flag = True
        if self._listener is not None:
            self._listener.close()

    def join(self, timeout: float | None = None) -> None:
        """Wait until the listener and all its connections have ended, at most `timeout` seconds."""
        if self._listener is not None:
            self._listener.join(timeout)
            self._listener = None

    def worker_listen(self, node: Any) -> None:
        """Accept connections until `shutdown`; runs in the listener's thread."""
        if self._listener is not None:
            self._listener.accept_loop()

    def process_work(self, node: Any, sock: socket.socket) -> None:
        """Serve one connection until it ends; runs in a thread of its own."""
        serve(self, node, sock)

    def relay_cmd(self, leader: Any, cmd: Any, worker_offset: int) -> Any:
        """Send a command to the same worker on `leader` (any object with `.addr`); return the
        reply.

        Writes reach the leader without this. Use it to ask for something that only the leader
        knows. Raises RaftException if the leader cannot be reached.
        """
        host, _, port = str(leader.addr).rpartition(":")
        owner = self._owner
        context = None if owner is None else _relay_context(owner.settings)
        try:
            sock = socket.create_connection((host.strip("[]"), int(port) + worker_offset), 4.0)
            sock = sock if context is None else context.wrap_socket(sock)
        except OSError as error:
            raise RaftException(f"cannot relay to leader: {error}") from error
        pio = (self.p or RespProtocol()).open_io(sock)
        try:
            # While the password is being changed, the leader may know only one of ours.
            text = None if owner is None else users_of(owner.store).own_password
            for password in passwords_in(text) if text else ():
                pio.write(["auth", password])
                if not isinstance(pio.read(), Exception):  # if all fail, the command will too
                    break
            pio.write(cmd)
            return pio.read()
        finally:
            pio.close()


def _relay_context(settings: Settings) -> ssl.SSLContext | None:
    """The context for calling another node's worker, or None without TLS. Raises RaftException."""
    if settings.tls_port != settings.port:
        return None
    contexts = NodeContexts(settings)
    if not contexts.is_verifying:  # the password would go to whoever answers
        raise RaftException("relay_cmd needs --tls-ca-cert-file to have the authority of the nodes")
    return contexts.client


class MergedWorker(Worker):
    """Several workers' tables as one; entries of its own `handler` win over the merged ones."""

    def __init__(self, addr: str | None = None, *workers: Worker) -> None:
        self._merging = threading.Lock()
        self.worker_list: list[Worker] = []
        super().__init__(addr)
        for worker in workers:
            self.append_worker(worker)

    def append_worker(self, worker: Worker) -> None:
        """Add a worker's table with the lowest priority. Raises TypeError if it is not a Worker."""
        if not isinstance(worker, Worker):
            raise TypeError(f"{worker!r} is not a Worker")
        with self._merging:
            self.worker_list.append(worker)
        worker.watch(self.changed)
        self.changed()

    def init_node(self, node: Any) -> None:
        """Prepare the node for every merged worker."""
        for worker in self.worker_list:
            worker.init_node(node)

    def names(self) -> Iterable[str]:
        """Every name in the tables, callbacks included."""
        found = dict.fromkeys(self.handler)
        for worker in self.worker_list:
            found.update(dict.fromkeys(worker.names()))
        return list(found)

    def get_handler(self, name: str) -> Any:
        """The entry for a lower case name: the user's own, else the first merged worker's."""
        entry = self._handler.get(name)
        if entry is not None:
            return entry
        for worker in self.worker_list:
            entry = worker.get_handler(name)
            if entry is not None:
                return entry
        return None

    def callbacks(self, name: str) -> list[Callable[..., Any]]:
        """The user's own callbacks if there are any, else those of every merged worker."""
        own = super().callbacks(name)
        return own or [
            callback for worker in self.worker_list for callback in worker.callbacks(name)
        ]
