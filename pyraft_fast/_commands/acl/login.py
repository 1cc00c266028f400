"""Lets a program check the node's users, for a port of its own."""

from pyraft_fast._commands.acl.catalogue import Catalogue
from pyraft_fast._commands.acl.user import User
from pyraft_fast._commands.acl.users import Users
from pyraft_fast.errors import Loading


class Login:
    """A user who has given the right password; see `Node.login`. Any thread may use it."""

    def __init__(self, users: Users, catalogue: Catalogue, name: str, password: str) -> None:
        if not users.are_current.is_set():
            raise Loading("the node does not know the cluster's users yet; try again soon")
        self.name = name
        self._users = users
        self._catalogue = catalogue
        self._password = password
        self._checked: User = users.check(name, password)  # a change replaces this object

    def may_run(self, *words: str) -> bool:
        """Whether the user's current rules allow a command, as in `may_run("get", "key")`.

        A machine's command needs no arguments: `may_run("orders.add")`. Nothing is allowed once
        the user is deleted, disabled or has lost this password, or while the node is catching up.
        """
        user = self._users.known.get(self.name)
        if user is None or not self._users.are_current.is_set():
            return False
        if user is not self._checked:
            if not user.accepts(self._password):
                return False
            self._checked = user
        if user.allows_all:
            return True
        spec = self._catalogue.find([*words])
        is_complete = spec is not None and (spec.machine or self._catalogue.fits([*words]))
        return spec is not None and bool(is_complete) and user.denial(spec, [*words]) is None
