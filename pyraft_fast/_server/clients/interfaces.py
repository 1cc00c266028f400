"""The interfaces through which the lower modules of this folder call the higher ones.

    limits, `Front`  <--  `Connection`  <--  transactions, subscriptions, permissions, watches

Imports point to the left. `Front` and the limits know a connection only as a `Client`, and a
connection knows the node's permissions and watches as an `Authorizer` and a `WatchKeeper`.
"""

from collections.abc import Callable
from typing import Any, Protocol

from pyraft_fast._commands.acl.user import User
from pyraft_fast._commands.acl.users import Users
from pyraft_fast._server.clients.client_state import ClientInfo
from pyraft_fast._server.dispatch.bound_command import BoundCommand
from pyraft_fast._server.dispatch.requester import Requester
from pyraft_fast._store.channels import PubSubMessage
from pyraft_fast._store.watches import Watch, WatchEntry
from pyraft_fast.errors import RaftException


class Client(Protocol):
    """A `Connection`, as far as `Front` and the limits need it to measure, wake and close it.

    `unsent_bytes` is its unread output, and `held_bytes` all the memory that it takes. A *group
    link* is a node of another group. `close_now` sends the existing replies first, `abort` drops
    them, and `cut` aborts with a warning. A forked child calls `release_socket` to let go of its
    copy.
    """

    id: int
    info: ClientInfo

    def unsent_bytes(self) -> int: ...
    def held_bytes(self) -> int: ...
    def is_group_link(self) -> bool: ...
    def is_subscribed(self) -> bool: ...
    def is_answered(self) -> bool: ...
    def wake(self, senders_to_flush: list[Requester]) -> None: ...
    def receive(self, message: PubSubMessage) -> None: ...
    def close_if_idle(self, since: float) -> None: ...
    def close_now(self) -> None: ...
    def cut(self) -> None: ...
    def abort(self) -> None: ...
    def drop_replies(self, error: RaftException) -> None: ...
    def release_socket(self, null_fd: int) -> None: ...


class ProcessClient(Protocol):
    """A `ProcessConnection` from another process of a web server, which `Front` has to close."""

    fd: int

    def close(self) -> None: ...
    def drop_replies(self, error: RaftException) -> None: ...


class Authorizer[ConnectionT](Protocol):
    """Logs a connection in, and adds its user to its scripts. `Permissions` implements it.

    `begin` gives a new client the default user, or returns the error that keeps it out. `become`
    records a login. `identify` runs `answer`, the login itself, and after a wrong password repeats
    it once the node has caught up. `signed` wraps a script with its user's name for the log.
    """

    users: Users

    def begin(self, connection: ConnectionT) -> None: ...
    def become(self, connection: ConnectionT, user: User) -> None: ...
    def identify(
        self, connection: ConnectionT, words: list[str], answer: Callable[[], object]
    ) -> object: ...
    def signed(
        self, connection: ConnectionT, command: BoundCommand, words: list[str]
    ) -> tuple[BoundCommand, list[str]]: ...


class WatchKeeper[ConnectionT](Protocol):
    """Keeps each client's WATCH, and logs its conditional EXEC. `ClientWatches` implements it.

    A `Watch` is an id that is unique in the cluster, and a `WatchEntry` adds its size and
    databases. `leave` removes and returns a client's watch. `forget` drops a proposed EXEC that has
    failed.
    """

    by_client: dict[ConnectionT, WatchEntry]

    def watch(self, client: ConnectionT, keys: list[str]) -> None: ...
    def leave(self, client: ConnectionT) -> WatchEntry | None: ...
    def propose(self, transaction: Any, watched: WatchEntry | None) -> Watch: ...
    def forget(self, watch: Watch) -> None: ...
