"""The users of a cluster.

Users are replicated state: a hidden store maps each name to its rules (see `user`). ACL SETUSER is
a log entry, with hashes in place of passwords. As in Redis, `default` starts with all permissions
and no password.

If a node's settings have a password, `default` has only that one on this node. It applies before
there is a log. The user's other rules still count, so `off` disables it.

Users that a node's configuration defines are not replicated. On that node, they replace the
cluster's users of the same names.
"""

import threading
from collections.abc import Callable
from typing import Any, Final

from pyraft_fast._base.limits import USERS_CHARS_MAX, USERS_MAX
from pyraft_fast._commands.acl.denials import HANDLER, SCRIPT, Denials
from pyraft_fast._commands.acl.user import Denial, User, hash_of, knows_all
from pyraft_fast._config.passwords import passwords_in, trim
from pyraft_fast._store.interfaces import Database, NamedDatabases
from pyraft_fast._store.store import Store
from pyraft_fast._store.words import Words
from pyraft_fast.errors import CommandError, RaftException, WrongPass
from pyraft_fast.future import Future
from pyraft_fast.protocol.replies import Status

STORE: Final = "acl:users"  # no machine has such a name
DEFAULT: Final = "default"
FREE: Final = "on\nnopass\n~*\n&*\n+@all"  # the initial rules of `default`
# Names of entries from `SYSTEM_TARGET`.
SET, DELETE = "acl setuser", "acl deluser"


def nobody(*_: object) -> None:
    """The default callback, which does nothing."""


class Users:
    """One node's view of the users. Loop thread only, except for `check`."""

    __slots__ = (
        "_chars",
        "_databases",
        "_on_denied",
        "_pinned",
        "_read",
        "are_current",
        "catch_up",
        "configured",
        "denials",
        "known",
        "on_change",
        "own_hashes",
        "own_password",
        "propose",
        "renames",
    )  # fmt: skip

    def __init__(self, databases: NamedDatabases) -> None:
        self._databases = databases
        self._read: dict[str, tuple[str, User]] = {}  # parsed users, each with its source text
        self._chars: int | None = None  # of all names and rules; None until they are counted
        self.own_password: str | None = None  # from this node's settings, or its file as it is now
        self.own_hashes: list[str] = []  # of the forms in which clients may send it
        self.configured: dict[str, User] = {}
        self.renames: dict[str, str] = {}  # see `renames`
        # The users that clients are checked against. They stay in force while a snapshot loads.
        self.known: dict[str, User] = {DEFAULT: User(DEFAULT, FREE)}
        self._pinned: dict[str, str] | None = None
        self.are_current = threading.Event()  # clear while the node catches up with the log
        self.are_current.set()
        self.denials = Denials()
        self._on_denied: Callable[[str, str, Denial], None] = nobody
        self.on_change: Callable[[str], None] = nobody  # gets the user's name, or "" for all users
        # Without a log, changes apply immediately.
        self.propose: Callable[[list[Any]], Future] = self._apply_now
        self.catch_up: Callable[[], Future] = _at_once

    def attach_log(
        self, *, propose: Callable[[list[Any]], Future], catch_up: Callable[[], Future]
    ) -> None:
        """Send all further changes through a node's log."""
        self.propose = propose
        self.catch_up = catch_up

    def attach_clients(
        self, *, on_change: Callable[[str], None], on_denied: Callable[[str, str, Denial], None]
    ) -> None:
        """`on_denied` gets the context for ACL LOG, the user's name and the reason."""
        self.on_change = on_change
        self._on_denied = on_denied

    def denied_to_script(self, name: str, denial: Denial) -> None:
        self._on_denied(SCRIPT, name, denial)

    def denied_to_handler(self, name: str, denial: Denial) -> None:
        self._on_denied(HANDLER, name, denial)

    # In the log

    @property
    def _store(self) -> Database:
        return self._databases.enter(STORE)

    def find(self, name: str) -> User | None:
        """Return a user as of the current log entry. Callers must not change the result."""
        text = self._store.data.get_unpacked(name)
        if text is None:
            text = FREE if name == DEFAULT else None
        if text is None:
            return None
        read = self._read.get(name)
        if read is None or read[0] != text:
            if len(self._read) >= USERS_MAX:
                self._read.clear()
            read = self._read[name] = text, User(name, text)
        return read[1]

    def change(self, name: str, rules: list[str]) -> None:
        """Apply rules to a user. On failure, change nothing and raise CommandError."""
        before = self.find(name)
        user = User(name, "" if before is None else before.encode())
        for rule in rules:
            user.change(rule, knows_all)
        user.check_size()
        text = user.encode()
        data = self._store.data
        if self._chars is None:
            self._chars = sum(map(self._chars_of, data))
        chars = self._chars - self._chars_of(name) + len(name) + len(text)
        if len(data) + (name not in data) > USERS_MAX or chars > USERS_CHARS_MAX:
            raise CommandError(
                f"at most {USERS_MAX:,} users with {USERS_CHARS_MAX:,} characters are allowed"
            )
        self._databases.change(STORE, SET, lambda store: store.put(name, text))
        self._chars = chars
        self._refresh_user(name)

    def _chars_of(self, name: str) -> int:
        text = self._store.data.get_unpacked(name)
        return 0 if text is None else len(name) + len(text)

    def delete(self, names: list[str]) -> int:
        """Delete users and return how many of them existed."""
        found = [name for name in dict.fromkeys(names) if name in self._store.data]
        if self._chars is not None:
            self._chars -= sum(map(self._chars_of, found))

        def forget(store: Database) -> None:
            for name in found:
                store.delete(name)

        self._databases.change(STORE, DELETE, forget)
        for name in found:
            self._refresh_user(name)
        return len(found)

    def apply(self, words: Words) -> Status | int:
        """Apply a log entry."""
        if words[0] == SET:
            self.change(words[1], words[2])
            return Status("OK")
        return self.delete(words[1])

    def _apply_now(self, words: list[object]) -> Future:
        answer = Future(words)
        try:
            answer.set(self.apply(words))
        except RaftException as error:
            answer.set(error)
        return answer

    # For clients

    def rules(self) -> dict[str, str]:
        """The rules of all users in the log, by name."""
        return dict(self._store.data.pairs())

    def pin(self, rules: dict[str, str] | None) -> None:
        """Let clients meet these users while the log replays older ones; None ends that."""
        self._pinned = rules
        self.refresh()

    def configure(self, users: dict[str, User]) -> None:
        """Replace the users of this node's configuration."""
        changed, self.configured = {*self.configured, *users}, users
        for name in changed:
            self._refresh_user(name)

    def refresh(self) -> None:
        """Reload all users. Call this after loading a snapshot."""
        self._chars = None
        names = [DEFAULT, *dict.keys(self._store.data), *(self._pinned or ()), *self.configured]
        self.known = {name: user for name in names if (user := self._shown(name)) is not None}
        self.on_change("")

    def _refresh_user(self, name: str) -> None:
        user = self._shown(name)
        if user is None:
            self.known.pop(name, None)
        else:
            self.known[name] = user
        self.on_change(name)

    def _as_defined(self, name: str) -> User | None:
        """The user that clients meet, without the password from this node's settings."""
        if name in self.configured:
            return self.configured[name]
        if self._pinned is None:
            return self.find(name)
        text = self._pinned.get(name, FREE if name == DEFAULT else None)
        return None if text is None else User(name, text)

    def _shown(self, name: str) -> User | None:
        user = self._as_defined(name)
        if user is None or name != DEFAULT or not self.own_hashes:
            return user
        user = User(name, f"{user.encode()}\nresetpass")
        for digest in self.own_hashes:
            user.change(f"#{digest}", knows_all)
        return user

    def require_password(self, password: str | None) -> None:
        """Require the password from this node's settings."""
        # A client that reads the same file sends its whole text, perhaps with the line end.
        accepted = () if password is None else (trim(password), password, *passwords_in(password))
        self.own_password = password
        self.own_hashes = [hash_of(password) for password in accepted]
        self._refresh_user(DEFAULT)

    @property
    def lets_in(self) -> bool:
        """Whether new connections become `default` without authenticating."""
        user = self.known[DEFAULT]
        return user.is_on and user.has_no_password

    def check(self, name: str, password: str) -> User:
        """The user of this name. Raises WrongPass unless the password is right."""
        user = self.known.get(name)
        if user is None or not _accepts(user, password):
            raise WrongPass("invalid username-password pair or user is disabled.")
        return user


def users_of(store: Store) -> Users:
    """The users of the node that a store belongs to."""
    return store.databases.attached(Users)


def _accepts(user: User, text: str) -> bool:
    """A client may send a whole password file, from a time when that had two passwords."""
    if user.accepts(text):
        return True
    passwords = passwords_in(text) if user.name == DEFAULT and "also" in text else []
    return len(passwords) == 2 and any(map(user.accepts, passwords))


def _at_once() -> Future:
    answer = Future()
    answer.set(None)
    return answer
