"""The users of a cluster, as every node knows them.

They are replicated state, in a store that no client can select: under each name a text of rules
(`user`). ACL SETUSER is an entry of the log, with the hash of a password in its place. What is not
there is as Redis begins: `default` may do everything and needs no password.

A password that the settings of a node ask for is that of `default` on this node, beside those in
the log. So it holds before there is a log, and nobody can open such a node to everybody.
"""

from __future__ import annotations

import threading
from collections.abc import Callable
from typing import TYPE_CHECKING, Any, Final

from pyraft_fast.errors import CommandError, RaftException, TryAgain, WrongPass
from pyraft_fast.future import Future
from pyraft_fast.limits import USERS_CHARS_MAX, USERS_MAX
from pyraft_fast.passwords import trim
from pyraft_fast.protocol.replies import Status
from pyraft_fast.worker.acl.categories import ours
from pyraft_fast.worker.acl.denials import Denials
from pyraft_fast.worker.acl.user import Denial, User, hash_of, knows_all

if TYPE_CHECKING:
    from pyraft_fast.worker.data.databases import Databases
    from pyraft_fast.worker.data.store import Store

LEVEL: Final = 2  # of the agreement that has users
STORE: Final = "acl:users"  # no machine has such a name
DEFAULT: Final = "default"
FREE: Final = "on\nnopass\n~*\n&*\n+@all"  # what `default` begins with
# Names of entries from `agreement.SYSTEM_OFFSET`.
SET, DELETE = "acl setuser", "acl deluser"


def nobody(*_: Any) -> None:
    """Where nobody wants to know."""


class Users:
    """Those of one node. Loop thread only, but for `check` and `may_do_all`."""

    __slots__ = (
        "_chars",
        "_databases",
        "_pinned",
        "_read",
        "acting",
        "are_current",
        "catch_up",
        "denials",
        "known",
        "on_change",
        "on_denied",
        "own_hashes",
        "propose",
    )  # fmt: skip

    def __init__(self, databases: Databases) -> None:
        self._databases = databases
        self._read: dict[str, tuple[str, User]] = {}  # the newest users that were made of texts
        self._chars: int | None = None  # of all names and rules; None until they are counted
        self.own_hashes: list[str] = []  # of the password in this node's settings
        # As clients meet them: they stay while the data of a snapshot come in.
        self.known: dict[str, User] = {DEFAULT: User(DEFAULT, FREE)}
        self.acting: User | None = None  # with whose permissions a script runs
        self._pinned: dict[str, str] | None = None
        self.are_current = threading.Event()  # clear while the node catches up with the log
        self.are_current.set()
        self.denials = Denials()
        self.on_denied: Callable[[Denial], None] = nobody  # to a script
        self.on_change: Callable[[str], None] = nobody  # of one user; "": of any
        # A node without a log has what it changes at once.
        self.propose: Callable[[list[Any]], Future] = self._apply_now
        self.catch_up: Callable[[], Future] = _at_once

    # In the log

    @property
    def _store(self) -> Store:
        return self._databases.enter(STORE)

    def find(self, name: str) -> User | None:
        """A user as the log has it here. Who wants to change it makes another one."""
        text = self._store.data.look(name)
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
        """Let a user have these rules, too. Raises CommandError, and then nothing has changed."""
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
                f"there are at most {USERS_MAX:,} users with {USERS_CHARS_MAX:,} characters"
            )
        self._databases.change(STORE, SET, lambda store: store.put(name, text))
        self._chars = chars
        self._look_at(name)

    def _chars_of(self, name: str) -> int:
        text = self._store.data.look(name)
        return 0 if text is None else len(name) + len(text)

    def delete(self, names: list[str]) -> int:
        """Forget users; returns how many there were."""
        found = [name for name in dict.fromkeys(names) if name in self._store.data]
        if self._chars is not None:
            self._chars -= sum(map(self._chars_of, found))

        def forget(store: Store) -> None:
            for name in found:
                store.delete(name)

        self._databases.change(STORE, DELETE, forget)
        for name in found:
            self._look_at(name)
        return len(found)

    def apply(self, words: list[Any]) -> Any:
        """Do what an entry says."""
        if words[0] == SET:
            self.change(words[1], words[2])
            return Status("OK")
        return self.delete(words[1])

    def _apply_now(self, words: list[Any]) -> Future:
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
        self.look()

    def look(self) -> None:
        """The data came from elsewhere."""
        self._chars = None
        names = [DEFAULT, *dict.keys(self._store.data), *(self._pinned or ())]
        self.known = {name: user for name in names if (user := self._shown(name)) is not None}
        self.on_change("")

    def _look_at(self, name: str) -> None:
        user = self._shown(name)
        if user is None:
            self.known.pop(name, None)
        else:
            self.known[name] = user
        self.on_change(name)

    def _shown(self, name: str) -> User | None:
        if self._pinned is None:
            user = self.find(name)
        else:
            text = self._pinned.get(name, FREE if name == DEFAULT else None)
            user = None if text is None else User(name, text)
        if user is None or name != DEFAULT or not self.own_hashes:
            return user
        user = User(name, user.encode())
        for one in self.own_hashes:
            user.change(f"#{one}", knows_all)
        return user

    def ask_for(self, password: str | None) -> None:
        """The settings of this node ask for a password."""
        # Clients of earlier releases may still send it with its line end.
        accepted = () if password is None else (trim(password), password)
        self.own_hashes = [hash_of(one) for one in accepted]
        self._look_at(DEFAULT)

    @property
    def lets_in(self) -> bool:
        """Whether who connects is `default` without a word."""
        user = self.known[DEFAULT]
        return user.is_on and user.has_no_password

    def check(self, name: str, password: str) -> User:
        """The user of this name. Raises WrongPass unless the password is right."""
        user = self.known.get(name)
        if user is None or not user.accepts(password):
            raise WrongPass("invalid username-password pair or user is disabled.")
        return user

    def may_look(self, name: str, password: str) -> bool:
        """Whether this user may see the state of the node, as `INFO` shows it."""
        user = self.known.get(name)
        return (
            user is not None
            and user.accepts(password)
            and user.denial(ours(["info"]), ["info"]) is None
        )


def _at_once() -> Future:
    answer = Future()
    answer.set(None)
    return answer


def do_change(node: Any, words: list[Any]) -> Any:
    """Entry `SET name rules`, or `DELETE names`."""
    if node.store.level < LEVEL:
        raise TryAgain("users came into the log before all nodes knew them; try again")
    return node.store.databases.users.apply(words)
