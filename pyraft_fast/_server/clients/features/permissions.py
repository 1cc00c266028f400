"""Which user each client is, and what the rules of that user allow.

The gate asks only about restricted users, and only at the node that the client is connected to. A
script's calls are known only when it runs, so it goes into the log as `RAFT.AS user EVAL ...`. The
second word is the user's *signature*: its name, plus its rules if other nodes cannot know them.
Handlers, and commands that list keys, are signed with the rules themselves (`acl.scope`).

When the log changes a user, its connections follow at once on every node. A waiting command that is
now forbidden is refused. A client is closed if its user is gone, or may not hear its channels.
"""

import weakref
from collections.abc import Callable, Sequence
from typing import Any

from pyraft_fast._calling.packed_calls import as_text
from pyraft_fast._commands.acl.catalogue import Catalogue
from pyraft_fast._commands.acl.denials import MULTI, PASSWORD, TOPLEVEL
from pyraft_fast._commands.acl.plans import PLANS_MAX, KeyCheckPlan, plan_of
from pyraft_fast._commands.acl.refusals import refused, refused_at_exec
from pyraft_fast._commands.acl.run_as import AS, AS_READER, WRAPPED_AT, signature_of, wrapper_of
from pyraft_fast._commands.acl.scope import needs_scope, scope_signature
from pyraft_fast._commands.acl.user import COMMAND, OPTION, Denial, User
from pyraft_fast._commands.acl.users import DEFAULT, users_of
from pyraft_fast._commands.admin.cluster import refuse_probe
from pyraft_fast._commands.envelope import ONCE, split_envelope, unwrapped, wrap
from pyraft_fast._commands.gate import LOADING_WAIT_SECONDS, Caller, GatedCommand
from pyraft_fast._commands.signed_names import signature_in, with_signature, without_signature
from pyraft_fast._server.apply.applier import Applier
from pyraft_fast._server.clients.connections.connection import Connection, connections_of
from pyraft_fast._server.clients.features import subscriptions
from pyraft_fast._server.clients.features.connection_commands import describe, local_address
from pyraft_fast._server.clients.features.startup_access import StartupAccess
from pyraft_fast._server.clients.features.transactions import Transaction
from pyraft_fast._server.clients.front import Front
from pyraft_fast._server.dispatch.bound_command import BoundCommand
from pyraft_fast._server.groups.interface import ProofState
from pyraft_fast._store.channels import PATTERN
from pyraft_fast.errors import NoAuth, RaftException, TryAgain, WrongPass
from pyraft_fast.future import Future
from pyraft_fast.protocol.replies import NO_REPLY

Words = list[str]


class ClientIdentity(Caller):
    """A client, as the gate sees it."""

    user: User

    def __init__(self, permissions: Permissions, connection: Connection) -> None:
        super().__init__(LOADING_WAIT_SECONDS)
        self.is_client = True
        self.provisional: str | None = None  # its user's rules, if it logged in before catch-up
        self.proof: ProofState | None = None  # its progress in proving to be another group's node
        self._permissions = permissions
        # A cycle would keep closed connections in `used_memory` until the next collection.
        self._connection: Any = weakref.ref(connection)

    def log_in(self, user: User, is_provisional: bool) -> None:
        self.user_changed(user, is_let_in=True)
        self.provisional = user.encode() if is_provisional else None

    def log_out(self) -> None:
        self.is_authenticated = False

    def user_changed(self, user: User, is_let_in: bool) -> None:
        self.user = user
        self.is_restricted = not user.allows_all
        if is_let_in:
            self.is_authenticated = True

    def end_provisional(self) -> str | None:
        rules_at_login, self.provisional = self.provisional, None
        return rules_at_login

    def begin_proof(self, nonce: bytes) -> ProofState:
        transport = self._connection().transport
        self.proof = ProofState(nonce, transport.get_extra_info("ssl_object"))
        return self.proof

    def login_error(self) -> RaftException:
        return self._permissions.stranger_error(self._connection()) or super().login_error()

    def denial(self, command: GatedCommand, words: Any) -> RaftException | None:
        connection = self._connection()
        if connection.is_packed:
            words = [as_text(word) for word in words]
        return self._permissions.check(connection, command, words)


class Permissions:
    """Authenticates and authorizes the clients of one node. Loop thread only.

    `refuse_stranger` takes whether the default user needs no password, the client's address and our
    own, and returns protected mode's error or None. The *catalogue* finds the spec by which ACL
    rules judge a command.
    """

    def __init__(
        self,
        front: Front,
        startup_access: StartupAccess,
        applier: Applier,
        refuse_stranger: Callable[[bool, str, str], RaftException | None],
    ) -> None:
        self.users = users = users_of(front.host.store)
        self._front = front
        self._startup_access = startup_access
        self._applier = applier
        self._refuse_stranger = refuse_stranger  # in protected mode
        self._catalogue = Catalogue(front.host.worker_map[0].table)
        users.attach_clients(on_change=self._changed, on_denied=self._denied_inside)

    # Authentication

    def identify(
        self, connection: Connection, words: Words, answer: Callable[[], object]
    ) -> object:
        """Return `answer()`. If it raises WrongPass, catch up with the cluster and try once more.

        The user may just have been created, or its password changed, through another node.
        """
        front = self._front
        try:
            return answer()
        except NoAuth as error:
            raise self.stranger_error(connection) or error from None
        except WrongPass:
            if front.gate.startup is not None:  # the password may be newer than our copy
                raise self._startup_access.refusal()[0] from None
            if front.gate.unavailable() is not None:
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
        front.reader.catch_up().add_serving_callback(lambda done: front.loop.call_soon(again, done))
        return NO_REPLY

    def _deny_password(self, connection: Connection, words: Words) -> None:
        """Record a failed AUTH or HELLO in the ACL LOG."""
        name = words[0].lower()
        options = [word.upper() for word in words]
        # The forms are `HELLO 3 AUTH user password`, `AUTH user password` and `AUTH password`.
        at = options.index("AUTH", 1) + 1 if name == "hello" else 1
        user = words[at] if len(words) > 2 else DEFAULT
        self.users.denials.record(PASSWORD, TOPLEVEL, name, user, describe(connection))

    def stranger_error(self, connection: Connection) -> RaftException | None:
        """Return protected mode's error if this client may not be `default`, which has no password.

        It may still log in as another user, or prove that it is a node of another group.
        """
        peer, local = connection.info.peer, local_address(connection)
        return self._refuse_stranger(self.users.lets_in, peer, local)

    def become(self, connection: Connection, user: User) -> None:
        """Record that a client has authenticated as this user. Raises Denied."""
        if user.name == DEFAULT and (refusal := self.stranger_error(connection)):
            raise refusal
        self._log_in(connection, user)

    def _log_in(self, connection: Connection, user: User) -> None:
        connection.caller.log_in(user, is_provisional=self._front.gate.startup is not None)
        subscriptions.update_screen(connection)

    def begin(self, connection: Connection) -> None:
        """Treat a client as new."""
        connection.identify(ClientIdentity(self, connection))
        self._log_in(connection, self.users.known[DEFAULT])
        if not self._lets_in(connection):
            connection.caller.log_out()

    def _lets_in(self, connection: Connection) -> bool:
        """Whether this client is `default` without logging in."""
        return self.users.lets_in and self.stranger_error(connection) is None

    def review(self) -> None:
        """Check the logins from before the node caught up, now that it knows the current users.

        A client may have used a password that had been revoked meanwhile. So if its user's rules
        have changed, it is closed. One that has sent no connection command, such as AUTH, merely
        starts again as a new client.
        """
        for connection in list(connections_of(self._front).values()):
            caller = connection.caller
            rules_at_login = caller.end_provisional()
            if rules_at_login is None or rules_at_login == caller.user.encode():
                continue
            if connection.last_command:
                self._close(connection)
            else:
                self.begin(connection)

    # Authorization

    def check(
        self, connection: Connection, command: GatedCommand, words: Words
    ) -> RaftException | None:
        """Return the error for a command that the user may not run, or None. Updates ACL LOG."""
        caller = connection.caller
        plan = self._plan(caller.user, command)
        # Before a login, the gate lets only commands such as AUTH get here, and anyone may send
        # those.
        if (plan is not None and plan.allows(words)) or not caller.is_authenticated:
            return None

        denial = self._denial(caller.user, words)
        if denial is None and command.name == "cluster" and self._front.gate.router is None:
            return refuse_probe(connection.info.lib_name, caller.user, words)
        # A command with a forbidden option is queued, so that it fails alone at EXEC. Refusing it
        # now would discard the whole transaction.
        if denial is None or (caller.is_queueing and denial.about == OPTION):
            return None

        in_multi = isinstance(connection.transaction, Transaction)
        if denial.about != OPTION:
            where = MULTI if in_multi else TOPLEVEL
            shown = describe(connection)
            self.users.denials.record(denial.about, where, denial.name, caller.user.name, shown)
        # EXEC checks its queued commands again, with `is_queueing` off. Its error has another text.
        if in_multi and not caller.is_queueing:
            return refused_at_exec(denial)
        return refused(denial, caller.user.name)

    def _plan(self, user: User, command: GatedCommand) -> KeyCheckPlan | None:
        """Return the cached quick check of one command for one user, if there is one.

        A plan can only allow a call. All other calls get the full check in `_denial`.
        """
        version = self._front.dispatch_table.version
        # `user.plans` is (version of the dispatch table, plans by command name).
        if user.plans is None or user.plans[0] != version or len(user.plans[1]) >= PLANS_MAX:
            user.plans = version, {}

        plans: dict[str, KeyCheckPlan | None] = user.plans[1]
        if command.name not in plans:
            found = self._catalogue.look_up(command.name) if command.read or command.write else None
            plan = (
                None
                if found is None
                else plan_of(user, found, command.words_min, command.words_max)
            )
            plans[command.name] = plan
        return plans[command.name]

    def _denial(self, user: User, words: Words) -> Denial | None:
        """Return why a user may not run a command, or None.

        A wrapper such as RAFT.ONCE is judged by the command inside. Restricted users may name only
        themselves in RAFT.AS.
        """
        words = list(unwrapped(words))
        if words[0].lower() in (AS, AS_READER) and len(words) > WRAPPED_AT:
            if words[1] != signature_of(self.users, user):
                return Denial(COMMAND, 0, words[0].lower())
            words = words[WRAPPED_AT:]

        spec = self._catalogue.find(words)
        if spec is None or not self._catalogue.fits(words):
            return None  # it fails anyway, as an unknown command or for its number of words

        # An option such as SORT's BY reads keys by a pattern, so it needs access to all keys.
        denial = user.denial(spec, words)
        option = (
            denial is None
            and spec.permissions.pattern_option
            and spec.permissions.pattern_option(words)
        )
        if option and not user.may_read_all(spec, words):
            return Denial(OPTION, 0, option)
        return denial

    def signed(
        self, connection: Connection, command: BoundCommand, words: Words
    ) -> tuple[BoundCommand, Words]:
        """Add the user to a command that may use more keys than its words name.

        Returns the command and words to dispatch. Other commands are returned as they are.
        """
        spec = command.spec
        if not (
            spec.permissions.runs_script
            or command.name == ONCE
            or needs_scope(spec.chosen_by(words))
        ):
            return command, words
        caller = connection.caller
        envelope, inner = split_envelope(words)
        if wrapper := wrapper_of(inner[0].lower()):
            words = wrap(envelope, [wrapper, signature_of(self.users, caller.user), *inner])
        elif caller.is_queueing:  # EXEC signs it with the rules of that time
            return command, words
        elif signature := self._scope_signature(caller.user, inner):
            words = with_signature(words, signature)
        else:
            return command, words

        found = connection.dispatch_table.find(words[0], command.target)
        if found is None or found.refusal is not None:  # it must not run unchecked
            denial = Denial(COMMAND, 0, command.name)
            error = found.refusal if found else refused(denial, caller.user.name)
            return command.failing(error), words
        # A transaction runs a local command as a read.
        is_local = command.read and not found.whole.read
        return command.as_read(found.function) if is_local else found, words

    def _scope_signature(self, user: User, words: Sequence[str]) -> str:
        """The signature that keeps a call within its user's keys, or "" if it needs none."""
        words = list(unwrapped(words))
        spec = self._catalogue.find(words)
        if spec is None or not needs_scope(spec):
            return ""
        return scope_signature(user, spec, words)

    # Changes from the log

    def _changed(self, name: str) -> None:
        """Update the connections of a changed or deleted user, or of all if `name` is empty."""
        self._startup_access.users_changed()
        for connection in list(connections_of(self._front).values()):
            caller = connection.caller
            if name and caller.user.name != name:
                continue
            user = self.users.known.get(caller.user.name)
            if user is None:
                self._close(connection)
                continue

            # A node that replays its log passes through old rules, which must let nobody in.
            is_open = self._lets_in(connection) and self._front.gate.startup is None
            caller.user_changed(user, is_let_in=user.name == DEFAULT and is_open)
            subscriptions.update_screen(connection)
            if caller.is_restricted:
                self._revoke(connection, user)

    def _revoke(self, connection: Connection, user: User) -> None:
        """End the subscriptions and the waiting command that a client's new rules forbid."""
        subscriber = subscriptions.find(connection)
        names = {} if subscriber is None else subscriber.names
        if not all(
            user.may_subscribe(name, kind == PATTERN)
            for kind, those in names.items()
            for name in those
        ):
            self._close(connection)

        parked = connection.state.parked
        if parked is not None and parked.cmd:  # the words of the waiting command
            words = [as_text(word) for word in without_signature(parked.cmd)]
            denial = self._denial(user, words)
            if denial is not None:
                self._front.loop.call_soon(parked.leave, refused(denial, user.name))
            elif self._scope_signature(user, words) not in ("", signature_in(parked.cmd)):
                error = TryAgain("the user's keys have changed while the command was waiting")
                self._front.loop.call_soon(parked.dismiss, error)

    def _close(self, connection: Connection) -> None:
        connection.close()
        self._front.loop.call_soon(_finish_closing, connection)

    def _denied_inside(self, where: str, user: str, denial: Denial) -> None:
        """Log a refusal in a script or handler, but only on the node that has its client."""
        applier = self._applier
        if applier.applying and applier.ops is None:
            return
        client = applier.author()
        shown = describe(client) if isinstance(client, Connection) else ""
        self.users.denials.record(denial.about, where, denial.name, user, shown)


def _finish_closing(connection: Connection) -> None:
    """Close a client after its pending replies, or at once if it is in a waiting command."""
    if connection.state.parked is not None:
        connection.abort()
    else:
        connection.flush()
