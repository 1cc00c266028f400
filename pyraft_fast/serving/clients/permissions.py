"""What the clients of a node may do, each by the rules of its user.

Who may do everything, as most may, is not looked at: `Connection.permit` is None. At the commands
of others there is a look first, at name, keys and channels, and they go the way of all commands
from there. So a verdict is made once, at the node that the client is at, in front of
the log. What a script calls shows only when it runs. So it goes into the log with its user's name
(`worker.acl.acting`).

When the log changes a user, its connections follow at once, on every node: what they still wait for
and may not have any more is refused, and who is gone, or listens where it may not, is closed.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

from pyraft_fast.errors import ClusterDown, ExecAbort, Loading, RaftException, WrongPass
from pyraft_fast.future import Future
from pyraft_fast.protocol.replies import NO_REPLY
from pyraft_fast.serving.clients import subscribing
from pyraft_fast.serving.clients.dispatch import Call, crowded_out
from pyraft_fast.serving.clients.door import Door
from pyraft_fast.serving.clients.subscribing import LISTENING
from pyraft_fast.serving.clients.tracking import PLACE
from pyraft_fast.serving.clients.transactions import Transaction, as_read
from pyraft_fast.serving.replica.bounds import bounds
from pyraft_fast.serving.replica.origin import Origin
from pyraft_fast.serving.replica.row import Row
from pyraft_fast.worker.acl.acting import AS, AS_READER, CARRIED, CARRIERS
from pyraft_fast.worker.acl.categories import Catalogue
from pyraft_fast.worker.acl.denials import MULTI, PASSWORD, SCRIPT, TOPLEVEL
from pyraft_fast.worker.acl.plans import PLANS_MAX, Plan, plan_of
from pyraft_fast.worker.acl.refusals import refused, refused_at_exec
from pyraft_fast.worker.acl.user import COMMAND, OPTION, Denial, User
from pyraft_fast.worker.acl.users import DEFAULT, LEVEL
from pyraft_fast.worker.commands.once import CARRIED as ONCE_CARRIED
from pyraft_fast.worker.commands.once import NAME as ONCE
from pyraft_fast.worker.data.agreement import SYSTEM_OFFSET
from pyraft_fast.worker.notifications.channels import PATTERN

if TYPE_CHECKING:
    from collections.abc import Callable

    from pyraft_fast.serving.clients.connection import Connection
    from pyraft_fast.serving.clients.dispatch import Desk
    from pyraft_fast.serving.replica.apply import Applier
    from pyraft_fast.serving.upgrades.versions import Versions

Words = list[str]


class Permissions:
    """Those of one node. Loop thread only."""

    def __init__(
        self, desk: Desk, door: Door, has_leader: Callable[[], bool],
        versions: Versions, applier: Callable[[], Applier],
        describe: Callable[[Connection], str],
    ) -> None:  # fmt: skip
        self.users = users = desk.host.store.databases.users
        self._desk = desk
        self._door, self._has_leader = door, has_leader
        # Clients that came while the users may have been out of date, with their rules then
        self.provisional: dict[Connection, str] = {}
        self._versions = versions
        self._applier = applier
        self._describe = describe
        self._catalogue = Catalogue(desk.host.worker_map[0].table)
        users.on_change, users.on_denied = self._changed, self._denied_to_script
        users.propose, users.catch_up = self._propose, desk.catch_up
        self._changed("")

    # Who speaks

    def identify(self, connection: Connection, words: Words, answer: Callable[[], Any]) -> Any:
        """What `answer` says, which may raise WrongPass: then it is asked once more.

        Another node may have made the user, or given it another password, a moment ago.
        """
        desk = self._desk
        try:
            return answer()
        except WrongPass:
            if desk.refusal() is not None or desk.host.store.level < LEVEL:
                self._deny_password(connection, words)
                raise

        def again(done: Future) -> None:
            if connection.transport is None:
                return
            try:
                value = answer()
            except RaftException as error:
                if isinstance(error, WrongPass):
                    self._deny_password(connection, words)
                value = error
            connection.unblock(value, None)

        connection.block()
        desk.catch_up().add_done_callback(lambda done: desk.call_soon(again, done))
        return NO_REPLY

    def _deny_password(self, connection: Connection, words: Words) -> None:
        name = words[0].lower()
        options = [word.upper() for word in words]
        at = options.index("AUTH", 1) + 1 if name == "hello" else 1
        user = words[at] if len(words) > 2 else DEFAULT
        self.users.denials.note(PASSWORD, TOPLEVEL, name, user, self._describe(connection))

    def become(self, connection: Connection, user: User) -> None:
        """A client has shown that it is this user."""
        connection.authenticated = True
        connection.user = user.name
        connection.permit = None if user.allows_all else user
        if not self.users.are_current.is_set():
            self.provisional[connection] = user.encode()

    def begin(self, connection: Connection) -> None:
        """A client is as new."""
        self.become(connection, self.users.known[DEFAULT])
        connection.authenticated = self.users.lets_in

    def review(self) -> None:
        """The users are current now: undo what was granted under rules that have changed."""
        provisional, self.provisional = self.provisional, {}
        for connection, rules in provisional.items():
            user = self.users.known.get(connection.user)
            if user is not None and user.encode() == rules:
                continue
            if connection.last_command or self._desk.refuses(connection.peer) is not None:
                connection.close()
                connection.flush()
            else:
                self.begin(connection)

    # What may be done

    def run_early(self, connection: Connection, commands: list[Words]) -> int:
        """Take one command while the users may be out of date."""
        if self._door.allows(commands[0], self._has_leader()):
            return self.run(connection, commands[:1])
        kind = Loading if self._has_leader() else ClusterDown
        connection.reply(kind("the node has not caught up with its cluster; try again soon"))
        return 1

    def run(self, connection: Connection, commands: list[Words]) -> int:
        """Take commands of a client with rules; returns how many were taken."""
        desk, total, taken = self._desk, len(commands), 0
        while taken < total:
            count = self._count_plain(connection, commands, taken)
            some = commands[taken : taken + count]
            if not count:
                some = commands[taken : taken + 1]
                if connection.permit is not None and connection.authenticated:
                    try:
                        some = [self._look(connection, some[0])]
                    except RaftException as error:
                        if isinstance(connection.transaction, Transaction):
                            connection.transaction.is_broken = True
                        connection.reply(error)
                        taken += 1
                        continue
            done = connection.run_free(some)
            taken += done
            if (
                done < len(some)
                or connection.closing
                or connection.blocked
                or desk.proposer.full
                or len(connection.out) > bounds.output_bytes_pause
            ):
                break
        return taken

    def _count_plain(self, connection: Connection, commands: list[Words], first: int) -> int:
        """How many commands from there on are surely allowed, and change nothing of that."""
        user, version = connection.permit, self._desk.rows.version
        if user is None or not connection.authenticated:
            return 0
        if user.plans is None or user.plans[0] != version:
            user.plans = version, {}
        plans = user.plans[1]
        at = first
        while at < len(commands):
            name = commands[at][0]
            if name not in plans:
                if len(plans) >= PLANS_MAX:
                    plans.clear()
                plans[name] = self._plan(user, name)
            plan = plans[name]
            if plan is None or not plan.allows(commands[at]):
                break
            at += 1
        return at - first

    def _plan(self, user: User, name: str) -> Plan | None:
        row = self._desk.rows.find(name)
        if row is None or row.refuses or not (row.read or row.write or row.whole is not row):
            return None
        found = self._catalogue.look_up(row.name)
        return None if found is None else plan_of(user, found, row.least, row.most)

    def _look(self, connection: Connection, words: Words) -> Words:
        """The command as it may run. Raises the error for one that may not.

        One that is unknown or has too few words says so itself.
        """
        row = self._desk.rows.find(words[0], connection.offset)
        if row is None or row.refuses or not row.least <= len(words) <= row.most:
            return words
        user, transaction = connection.permit, connection.transaction
        is_queued = isinstance(transaction, Transaction)
        denial = self._denial(user, words)
        if denial is not None and not (is_queued and denial.about == OPTION):  # EXEC will say that
            self._note(connection, denial, MULTI if is_queued else TOPLEVEL)
            if row.name != "exec":
                raise refused(denial)
            connection.transaction = transaction if transaction is LISTENING else None
            self._desk.watching.leave(connection)
            raise ExecAbort(f"Transaction discarded because of: {refused(denial).wire()}")
        if is_queued and row.name == "exec":
            self._look_again(connection, transaction)
        return _with_name(user, words)

    def _denial(self, user: User, words: Words) -> Denial | None:
        """What of a command a user may not do.

        What carries another command is allowed where that is, and nobody lends a name to others.
        """
        if words[0].lower() == ONCE:
            words = words[ONCE_CARRIED:]
        if words[0].lower() in (AS, AS_READER) and len(words) > CARRIED:
            if words[1] != user.name:
                return Denial(COMMAND, 0, words[0].lower())
            words = words[CARRIED:]
        facts = self._catalogue.find(words)
        if facts is None or not self._catalogue.fits(words):
            return None  # it will be refused
        denial = user.denial(facts, words)
        option = "" if denial is not None else facts.option_for_all(words)
        if option and not user.may_read_all(facts, words):
            return Denial(OPTION, 0, option)
        return denial

    def _look_again(self, connection: Connection, transaction: Transaction) -> None:
        """EXEC: rules may be others than when the commands came."""
        commands = transaction.commands
        for at, (row, words) in enumerate(commands):
            denial = self._denial(connection.permit, words)
            if denial is not None:
                self._note(connection, denial, MULTI)
                commands[at] = _refusing(row, denial), words
                continue
            named = _with_name(connection.permit, words)
            if named is not words:  # a script that came before there was anything to look at
                carrier = self._desk.rows.find(named[0], row.offset)
                commands[at] = carrier or _refusing(row, Denial(COMMAND, 0, row.name)), named

    # What the log says

    def _propose(self, words: list[Any]) -> Future:
        """Change users on all nodes. Raises RaftException where that cannot be tried."""
        desk = self._desk
        error = desk.refusal() or self._versions.need(LEVEL, str(words[0]))
        if error is None and desk.proposer.full:
            error = crowded_out()
        if error is not None:
            raise error
        call = Call(words, SYSTEM_OFFSET, Future(words))
        desk.write_last(call)
        return call.future

    def _changed(self, name: str) -> None:
        """A user has other rules, or is gone; without a name, any of them."""
        desk, known = self._desk, self.users.known
        self._door.users_changed()
        if name in ("", DEFAULT):
            default = known[DEFAULT]
            desk.permit, desk.lets_in = None if default.allows_all else default, self.users.lets_in
        for connection in list(desk.clients.values()):
            if name and connection.user != name:
                continue
            user = known.get(connection.user)
            if user is None:
                connection.close()  # from here on it is not listened to
                desk.call_soon(_part, connection)
                continue
            connection.permit = None if user.allows_all else user
            connection.authenticated = connection.authenticated or (
                user.name == DEFAULT and desk.lets_in
            )
            if connection.permit is not None:
                self._take_away(connection, user)

    def _take_away(self, connection: Connection, user: User) -> None:
        """Whatever a client has that it may not have any more."""
        subscriber = subscribing.find(connection)
        names = {} if subscriber is None else subscriber.names
        if not all(
            user.may_hear(name, kind == PATTERN) for kind, those in names.items() for name in those
        ):
            connection.close()
            self._desk.call_soon(_part, connection)
        parked = connection.parked
        if parked is not None and parked.cmd:
            denial = self._denial(user, [str(word) for word in parked.cmd])
            if denial is not None:
                self._desk.call_soon(parked.leave, refused(denial))

    # What is remembered

    def _note(self, connection: Connection, denial: Denial, where: str) -> None:
        if denial.about != OPTION:
            shown = self._describe(connection)
            self.users.denials.note(denial.about, where, denial.name, connection.user, shown)

    def _denied_to_script(self, denial: Denial) -> None:
        """A script was refused something, on all nodes. Its client is at one of them."""
        user, applier = self.users.acting, self._applier()
        if user is None or (applier.applying and applier.ops is None):
            return
        client = self._author(applier) if applier.applying else None
        shown = "" if client is None else self._describe(client)
        self.users.denials.note(denial.about, SCRIPT, denial.name, user.name, shown)

    def _author(self, applier: Applier) -> Connection | None:
        """The client that sent the command of the log that runs, if it is one of this node's."""
        authors = [op for op in applier.ops or () if isinstance(op, Origin)]
        place = applier.position & PLACE
        author = authors[place] if place < len(authors) else None
        if isinstance(author, Transaction):
            return author.connection
        return self._desk.clients.get(getattr(author, "id", 0))


def _with_name(user: User, words: Words) -> Words:
    """Let a script go with the name of its user."""
    at = ONCE_CARRIED if words[0].lower() == ONCE else 0
    carrier = CARRIERS.get(words[at].lower())
    return words if carrier is None else [*words[:at], carrier, user.name, *words[at:]]


def _part(connection: Connection) -> None:
    """Close a client when it has what is under way, or at once if it waits for something."""
    if connection.parked is not None and connection.transport is not None:
        connection.transport.abort()
    else:
        connection.flush()


def _refusing(row: Row, denial: Denial) -> Row:
    """What EXEC runs in the place of a command that is not allowed any more."""

    def refuse(node: Any, words: Any) -> None:
        raise refused_at_exec(denial)

    return as_read(row, refuse)
