"""Tells the operator which logins a backup brings back.

Users are replicated, so a restore also undoes each later change to them. A password that has leaked
and was revoked since is valid again. We cannot know which those are, so we name the users.
"""

from collections.abc import Iterable, Iterator
from typing import Final

from pyraft_fast._commands.acl.user import User
from pyraft_fast._commands.acl.users import DEFAULT, STORE
from pyraft_fast._store.codes import DATABASE
from pyraft_fast._store.counters import Item

NAMES_SHOWN: Final = 10


class RestoredUsers:
    """The users of a backup who can log in."""

    def __init__(self) -> None:
        self._names: list[str] = []

    def watch(self, items: Iterable[Item]) -> Iterator[Item]:
        """Pass a backup's items on unchanged, and take note of its users."""
        are_users = False
        for item in items:
            key, code, rules, _ = item
            if code == DATABASE:
                are_users = key == STORE
            elif are_users:
                user = User(key, rules)
                # An open `default` is what every cluster begins with.
                if user.is_on and (user.passwords or (user.has_no_password and key != DEFAULT)):
                    self._names.append(key)
            yield item

    def warnings(self) -> Iterator[str]:
        """Yield sentences for the operator, once all items have passed."""
        if not self._names:
            return
        shown = ", ".join(map(repr, sorted(self._names)[:NAMES_SHOWN]))
        if len(self._names) > NAMES_SHOWN:
            shown += f" and {len(self._names) - NAMES_SHOWN:,} more"
        yield f"The backup has the passwords and permissions of these users: {shown}."
        yield "Any that were revoked since are valid again: use ACL SETUSER NAME resetpass >NEW."
        if DEFAULT in self._names:
            yield "Nodes with --requirepass or its file ignore the passwords of 'default'."
