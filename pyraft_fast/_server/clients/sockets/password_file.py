"""Follows `--requirepass-file`, so that changing the password needs no restart.

An operator who removes a password from the file expects it to stop working. But the user `default`
may have the same password from `ACL SETUSER` or a configuration file, and would still accept it.
We refuse such an edit with a warning, and keep the old passwords until that is put right.
"""

from collections.abc import Callable
from functools import partial

from pyraft_fast._commands.acl.users import DEFAULT, Users
from pyraft_fast._config.passwords import check_successor, passwords_in, read_password_file
from pyraft_fast._security.reloadable import Reloadable
from pyraft_fast.errors import ConfigError


class PasswordFile:
    """Makes `users` require one of the passwords in the file. Loop thread only.

    It reads the file at once. The settings may be days old, as in a web server's worker that takes
    over the node, and must not bring back a password that has been removed since.
    """

    def __init__(self, file: str, users: Users, warn: Callable[[str], None]) -> None:
        self._users = users
        load = partial(read_password_file, file)
        self._text: Reloadable[str] = Reloadable(
            "password",
            load,
            self._check,
            lambda: [file],
            warn,
            known=users.own_password,
            retries_at_once=True,  # `ACL SETUSER` can end a refusal without changing the file
        )
        self.refresh()

    def refresh(self) -> None:
        """Apply a change of the file. Connections that have logged in stay open."""
        old, new = self._users.own_password, self._text.get()
        if old is not None and old != new:
            self._users.require_password(new)

    def _check(self, old: str, new: str) -> None:
        """Raise ConfigError for a spoilt file, or one that would only seem to revoke a password."""
        check_successor(old, new)
        user = self._users.as_defined(DEFAULT)
        dropped = set(passwords_in(old)) - set(passwords_in(new))
        if user is not None and not user.has_no_password and any(map(user.accepts, dropped)):
            remedy = "send ACL SETUSER default resetpass"
            if DEFAULT in self._users.configured:
                remedy = "remove it from the line `user default`"
            raise ConfigError(f"the user `default` has the old password too; {remedy}")

    @property
    def refused(self) -> str:
        """The word "password" while the file is refused, and "" otherwise."""
        return self._text.refused

    def info(self) -> dict[str, object]:
        """Describe the file for monitoring."""
        return self._text.info()
