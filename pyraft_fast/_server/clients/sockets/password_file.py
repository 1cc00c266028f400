"""Follows `--requirepass-file`, so that changing the password needs no restart."""

from collections.abc import Callable
from functools import partial

from pyraft_fast._commands.acl.users import Users
from pyraft_fast._config.passwords import check_successor, read_password_file
from pyraft_fast._security.reloadable import Reloadable


class PasswordFile:
    """Makes `users` require one of the passwords in the file. Loop thread only.

    It reads the file at once. The settings may be days old, as in a web server's worker that takes
    over the node, and must not bring back a password that has been removed since.
    """

    def __init__(self, file: str, users: Users, warn: Callable[[str], None]) -> None:
        self._users = users
        load = partial(read_password_file, file)
        self._text: Reloadable[str] = Reloadable(
            "password", load, check_successor, lambda: [file], warn, known=users.own_password
        )
        self.refresh()

    def refresh(self) -> None:
        """Apply a change of the file. Connections that have logged in stay open."""
        old, new = self._users.own_password, self._text.get()
        if old is not None and old != new:
            self._users.require_password(new)

    @property
    def refused(self) -> str:
        """The word "password" while the file is refused, and "" otherwise."""
        return self._text.refused

    def info(self) -> dict[str, object]:
        """Describe the file for monitoring."""
        return self._text.info()
