"""The connection to the Redis or Valkey server that is being imported.

Unlike our `Client`, it follows no redirections and never retries. Replies stay bytes, and a
pipeline returns errors as values, so that one unreadable key does not end the import.
"""

from collections.abc import Sequence
from typing import Any, Final

from pyraft_fast._native._resp import ReplyParser, encode_command
from pyraft_fast.client._addresses import ParsedAddresses, read_members
from pyraft_fast.client._server_connection import ServerConnection
from pyraft_fast.errors import ConfigError, NoAuth, ReplyError, StorageError

PASSWORD_VARIABLE: Final = "PYRAFT_FAST_SOURCE_PASSWORD"
SILENCE_SECONDS: Final = 60.0
REPLY_BYTES_MAX: Final = 2**31 - 1


def is_url(text: str) -> bool:
    """Whether the source names a server rather than a file."""
    return "://" in text


def read_url(text: str) -> ParsedAddresses:
    """Parse a server's address and credentials. Raises ConfigError."""
    named = read_members(text, None)
    if len(named.members) > 1:
        raise ConfigError("name one source at a time")
    return named


class ImportSource:
    """Sends commands to the source. Methods raise StorageError if the connection fails.

    `database` is None if all databases are to be copied.
    """

    def __init__(self, named: ParsedAddresses) -> None:
        self.place = named.members[0]
        self.database = named.database
        parser = ReplyParser(bulk_bytes_max=REPLY_BYTES_MAX)
        try:
            self._connection = ServerConnection(self.place, SILENCE_SECONDS, named.context, parser)
        except OSError as error:  # includes TLS errors
            raise StorageError(f"cannot connect to {self.place}: {error}") from None
        if named.password:
            user = [named.user] if named.user else []
            (reply,) = self.ask_all([["AUTH", *user, named.password]])
            if isinstance(reply, ReplyError):  # not shown, since it may quote the command
                self._connection.close()
                raise ReplyError(f"{self.place} rejected the user name or password")

    def __enter__(self) -> ImportSource:
        return self

    def __exit__(self, *_: object) -> None:
        self._connection.close()

    def ask(self, *words: Any) -> Any:
        """Run one command and return its reply. Raises ReplyError for an error reply."""
        (reply,) = self.ask_all([words])
        if isinstance(reply, ReplyError) and reply.code == NoAuth.code:
            raise ReplyError(
                f"{self.place} requires a password: set {PASSWORD_VARIABLE}, or use "
                "--source-password-file"
            )
        if isinstance(reply, ReplyError):
            raise ReplyError(f"{self.place} answers {words[0]}: {reply}")
        return reply

    def is_pyraft_fast(self) -> bool:
        (info,) = self.ask_all([["INFO", "raft"]])
        return isinstance(info, bytes) and b"raft_node_id:" in info

    def ask_all(self, commands: Sequence[Sequence[Any]]) -> list[Any]:
        """Pipeline commands and return their replies, including errors."""
        try:
            self._connection.send(b"".join(map(encode_command, commands)))
            return self._connection.receive(len(commands))
        except OSError as error:
            raise StorageError(f"reading from {self.place} failed: {error}") from None
