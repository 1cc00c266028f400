"""Opens the Unix socket of `--unixsocket`, and removes its file when nobody listens there."""

import contextlib
import os
import socket
import stat

from pyraft_fast.errors import StartError


def listen_at(path: str, mode: int, backlog: int) -> socket.socket:
    """Return a non-blocking listener. A `mode` of 0 leaves the permissions to the umask.

    Raises StartError.
    """
    remove_if_unused(path)  # a node that was killed has left its file
    if os.path.lexists(path):
        raise StartError(
            f"{path} is another server's socket, or no socket at all; stop that server, or choose "
            "another path with --unixsocket"
        )
    listener = socket.socket(socket.AF_UNIX)
    try:
        listener.bind(path)
        if mode:
            os.chmod(path, mode)  # nobody can connect before `listen`
        listener.listen(backlog)
        listener.setblocking(False)
    except OSError as error:
        listener.close()
        raise StartError(
            f"cannot listen at {path}: {error.strerror or error}; choose another path with "
            "--unixsocket"
        ) from None
    return listener


def remove_if_unused(path: str) -> None:
    """Remove a socket's file if it refuses connections."""
    with contextlib.suppress(OSError), socket.socket(socket.AF_UNIX) as probe:
        probe.setblocking(False)  # a busy server's queue may be full
        try:
            probe.connect(path)
        except ConnectionRefusedError:
            if stat.S_ISSOCK(os.lstat(path).st_mode):
                os.unlink(path)
