"""Creates the owner's two Unix sockets, and connects clients to them.

A process that finds the folder locked must learn whether the holder is a sibling, whose node it may
use. So the owner begins each control connection with a *greeting*, which names its protocol and its
server, and `connect` checks that.

The sockets need no password, because only the user who runs the node can open them, and that user
can read the node's files anyway.
"""

import _socket
import contextlib
import errno
import os
import socket
import struct
from typing import Any, Final

from pyraft_fast._runtime.platform import is_running, peer_of, short_path
from pyraft_fast._server.process.startup import CLIENT_BACKLOG
from pyraft_fast._server.shared_node.channel import frame
from pyraft_fast._server.shared_node.family import shares_namespace
from pyraft_fast._storage.lock import ELSEWHERE
from pyraft_fast._storage.names import calls_socket_name, socket_name
from pyraft_fast.errors import StartError

GREETING: Final = struct.Struct("!8sI")  # from the owner: the protocol, and `family.server_pid`
PROTOCOL: Final = b"relay 3\n"
GREETING_SECONDS: Final = 1.0


class Orphaned(StartError):
    """The owner's server has ended. If the owner is a dedicated process, it is about to end too."""


def listen(folder: str, name: str) -> socket.socket:
    """Create one of the two sockets. The caller must hold the folder's lock. Raises OSError."""
    remove(folder, name)
    with contextlib.ExitStack() as undo, short_path(folder, name) as path:
        listener = undo.enter_context(socket.socket(socket.AF_UNIX))
        # `fchmod` makes the file private from its creation, and `chmod` covers the other systems.
        # The gap before `chmod` is harmless, since nobody can connect before `listener.listen`.
        with contextlib.suppress(OSError):  # only Linux takes the file's mode from the socket
            os.fchmod(listener.fileno(), 0o600)
        listener.bind(path)
        try:
            os.chmod(path, 0o600)
        except OSError as error:
            # A folder that Docker shares with a Mac refuses this for sockets. We can do without it,
            # because the owner also checks the user of every connection.
            if error.errno not in (errno.EINVAL, errno.ENOTSUP):
                raise
        listener.listen(CLIENT_BACKLOG)
        undo.pop_all()
    return listener


def remove(folder: str, name: str) -> None:
    """Delete a socket. The caller must hold the folder's lock."""
    with contextlib.suppress(OSError):
        os.unlink(os.path.join(folder, name))


def connect_for_calls(folder: str, nid: str) -> socket.socket:
    """Open a non-blocking connection to the node's serving loop. Raises OSError."""
    # gevent replaces `socket.socket` with a class that only one thread may use, but not `_socket`.
    connection: Any = _socket.socket(socket.AF_UNIX)
    try:
        connection.setblocking(False)
        with short_path(folder, calls_socket_name(nid)) as path:
            connection.connect(path)
    except OSError:
        connection.close()
        raise
    return connection  # type: ignore[no-any-return]


def dismiss(connection: socket.socket) -> None:
    """Make the owner resign, and give it a moment to do so. The caller can then take the lock.

    A worker does this to Flask's or Django's reloader, which would keep the node on old code.
    """
    with connection, contextlib.suppress(OSError):
        connection.sendall(frame("resign"))
        while connection.recv(4096):  # until it hangs up, or the socket times out
            continue


def connect(
    folder: str, nid: str, server_pid: int, seconds: float = GREETING_SECONDS
) -> socket.socket | None:
    """Connect to the owner. Returns None unless it is another process of this server.

    Raises TimeoutError if the owner is too busy to say, and StartError if it is another user, is
    in another container, has outlived its server, or speaks another protocol.
    """
    with contextlib.ExitStack() as undo:
        connection = undo.enter_context(socket.socket(socket.AF_UNIX))
        connection.settimeout(seconds)
        try:
            with short_path(folder, socket_name(nid)) as path:
                connection.connect(path)
            pid, uid = peer_of(connection)
            if uid != os.geteuid():
                raise PermissionError  # as if the socket's mode had kept us out, which root escapes
            if not shares_namespace(pid):
                raise StartError(
                    f"folder {folder} is in use by node {nid} in another container; {ELSEWHERE}"
                )
            greeting = connection.recv(GREETING.size)
        except PermissionError:
            raise StartError(
                f"folder {folder} is in use by node {nid} of another user; processes that share a "
                "node must run as one user, so start the node after changing the user"
            ) from None
        except TimeoutError:  # an OSError too, but a busy owner must not pass for a missing one
            raise
        except OSError:  # it has no socket, or has just ended
            return None

        # The greeting is empty if the owner has hung up. It then counts as neither our server's nor
        # another's, and we return None.
        expected = GREETING.pack(PROTOCOL, server_pid)
        is_our_server = greeting[len(PROTOCOL) :] == expected[len(PROTOCOL) :]
        if is_our_server and greeting != expected:
            raise StartError(
                f"node {nid} runs in a worker with an incompatible release of pyraft-fast; "
                "reload all workers, and stop the old ones first"
            )
        is_other_server = not is_our_server and len(greeting) == GREETING.size
        if is_other_server and not is_running(GREETING.unpack(greeting)[1]):
            raise Orphaned(
                f"folder {folder} is in use by node {nid} in process {pid}, whose server has "
                f"ended; {ELSEWHERE}"
            )

        # A second node object in the owner's own process is not a sibling either.
        if not is_our_server or pid == os.getpid():
            return None
        undo.pop_all()
    return connection
