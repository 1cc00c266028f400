"""Commands whose handlers need the connection, such as HELLO, SELECT, MULTI and CLIENT.

`COMMANDS` also gathers those of the neighbouring modules. `_commands.definitions` explains its
decorator.

Each handler takes the connection and the words, and returns a reply value. Most affect later
commands, so they run only after all earlier commands of the connection are answered. A dict with
the key "quit_after_send" sends its value, and then closes the connection.

Replies match Redis 7.2 (https://redis.io/commands/?group=connection).
"""

from collections.abc import Callable, Iterable, Iterator
from typing import Final

from pyraft_fast._commands.acl.commands import COMMANDS as ACL
from pyraft_fast._commands.acl.permissions import ADMIN
from pyraft_fast._commands.admin import copies
from pyraft_fast._commands.admin.info import REDIS_VERSION
from pyraft_fast._commands.admin.passwords import authenticate, greet, is_plain, valid_name
from pyraft_fast._commands.blocking import Unblocked
from pyraft_fast._commands.definitions import Commands, sub
from pyraft_fast._commands.documentation import INDIRECT
from pyraft_fast._commands.spec import CommandSpec
from pyraft_fast._commands.syntax import UNLIMITED
from pyraft_fast._commands.variants import Variant
from pyraft_fast._config.address import address_of
from pyraft_fast._server.clients.connections.connection import (
    REPLY_OFF,
    REPLY_ON,
    REPLY_SKIP,
    Connection,
    connections_of,
)
from pyraft_fast._server.clients.features import (
    debugger,
    monitor,
    rdb_export,
    replicas,
    subscriptions,
    tracking,
    tracking_commands,
    transactions,
)
from pyraft_fast._server.clients.features.group_links import COMMANDS as LINKS
from pyraft_fast._server.clients.features.transactions import Transaction
from pyraft_fast._store.targets import NOWHERE, database_of
from pyraft_fast._store.words import Reply, integer
from pyraft_fast.errors import CommandError, ConfigError, RaftException
from pyraft_fast.protocol._answers import RawReply
from pyraft_fast.protocol.replies import NO_REPLY, Map, Status, Verbatim
from pyraft_fast.read_level import parse_level
from pyraft_fast.worker import base_worker

SERVER_NAME: Final = "redis"  # what client libraries expect to see in HELLO
NO_CLIENT_ID: Final = "client-id should be greater than 0"

OK: Final = Status("OK")
COMMANDS: Final = Commands("connection")
# These use no data, so they need not wait for earlier commands. Their replies still keep the order.
for _name in ("ping", "echo", "readonly", "readwrite"):
    COMMANDS[_name] = base_worker.COMMANDS[_name]

COMMANDS["acl"] = ACL["acl"]
COMMANDS.update(copies.COMMANDS)
COMMANDS.update(subscriptions.COMMANDS)
COMMANDS.update(monitor.COMMANDS)
COMMANDS.update(LINKS)
COMMANDS.update(rdb_export.COMMANDS)

Words = list[str]


@COMMANDS.connection(
    "HELLO [protover] [AUTH username password] [SETNAME name]",
    "6.0.0",
    "Handshake.",
    before_auth=True,
    fast=True,
    harmless=True,
)
def hello(connection: Connection, words: Words) -> object:
    """Answer HELLO. If any of its options is refused, none takes effect."""
    permissions = connection.permissions
    # This form is our own. It has no password, and so does not need `identify`.
    if len(words) == 3 and words[2].upper() == "IDENTITY":
        return Map({**_greet(connection, words[:2]), **_identity(connection)})
    return permissions.identify(connection, words, lambda: _greet(connection, words))


def _identity(connection: Connection) -> dict[str, object]:
    """Return the fields of `HELLO 3 IDENTITY`, by which our own client notices a wrong cluster.

    `group` is the id of this Raft cluster, and `cluster` the id that all groups share. Without
    groups they are equal, and either is "" until it is known. `ancestors` are the Raft clusters
    from whose data this one was made. `first_group` is the `group` of group 0, which remains if the
    cluster gives up its groups.
    """
    front = connection.front
    members, router = front.members(), front.dispatch_table.router
    group = f"{members.cluster:016x}" if members.cluster else ""
    cluster = group
    if front.gate.mode == "cluster":
        cluster = "" if router.state is None else router.state.cluster
    first_group = router.topology.first_raft_cluster
    return {
        "cluster": cluster,
        "group": group,
        "first_group": f"{first_group:016x}" if first_group else "",
        "node": front.host.nid,
        "members": len(members.members),
        "serving": int(front.proposer.serving),
        "ancestors": [f"{ancestor:016x}" for ancestor in members.ancestors],
    }


def _greet(connection: Connection, words: Words) -> Map:
    """Check all options of HELLO, then apply them, and return its reply. Raises RaftException."""
    permissions = connection.permissions
    wanted = greet(words, permissions.users, connection.caller.is_authenticated)
    if wanted.user is not None:
        permissions.become(connection, wanted.user)
    connection.speak(wanted.proto or connection.proto)
    subscriptions.update_mode(connection)
    if wanted.name is not None:
        connection.info.name = wanted.name

    return Map(
        {
            "server": SERVER_NAME,
            "version": REDIS_VERSION,
            "proto": connection.proto,
            "id": connection.id,
            "mode": connection.front.gate.mode,
            "role": "master",  # every node accepts writes
            "modules": [],
        }
    )


@COMMANDS.connection(
    "AUTH [username] password",
    "1.0.0",
    "Authenticates the connection.",
    before_auth=True,
    fast=True,
    harmless=True,
)
def auth(connection: Connection, words: Words) -> object:
    permissions = connection.permissions

    def enter() -> Status:
        permissions.become(connection, authenticate(words, permissions.users))
        return OK

    return permissions.identify(connection, words, enter)


def acl(connection: Connection, words: Words) -> object:
    """Answer ACL WHOAMI, which needs the connection. Pass other subcommands to the node."""
    if len(words) == 2 and words[1].lower() == "whoami":
        return connection.caller.user.name
    front = connection.front
    # `find_at` ignores connection commands, so this is the node's ACL. `run_alone` sends its reply.
    command = front.dispatch_table.find_at(0, "acl")
    if command is not None:
        connection.run_alone(command, words)
    return NO_REPLY


@COMMANDS.connection(
    "QUIT",
    "1.0.0",
    "Ends the connection.",
    words_max=UNLIMITED,
    before_auth=True,
    in_multi=True,
    fast=True,
    before_joining=True,
    harmless=True,
)
def quit_(connection: Connection, words: Words) -> Reply:
    return {"quit_after_send": OK}


@COMMANDS.connection(
    "RESET",
    "6.2.0",
    "Resets the connection.",
    before_auth=True,
    in_multi=True,
    fast=True,
    before_joining=True,
    harmless=True,
)
def reset(connection: Connection, words: Words) -> Status:
    subscriptions.end(connection)
    connection.reset_replies()
    connection.info.name = ""
    connection.info.is_evictable = True
    transactions.discard(connection)
    debugger.end(connection)
    connection.front.monitors.pop(connection, None)
    connection.read_at(connection.front.read_queue.default)
    connection.enter(0)
    connection.permissions.begin(connection)  # back to the default user
    return Status("RESET")


@COMMANDS.connection(
    "SELECT index", "1.0.0", "Selects the database for later commands.", fast=True, leaderless=True
)
def select(connection: Connection, words: Words) -> Status:
    front = connection.front
    try:
        if words[1] != "0" and (refusal := front.gate.unavailable()) is not None:
            raise refusal  # the number of databases is part of the data, but 0 always exists
        connection.enter(front.dispatch_table.select(words[1]))
    except RaftException:
        # Pipelined commands behind this one must not run in database 0 by mistake.
        connection.deselect()
        raise
    return OK


COMMANDS.connection(
    "MULTI",
    "1.2.0",
    "Begins a transaction: commands wait for EXEC.",
    group="transactions",
    in_multi=True,
    at_once=True,
    fast=True,
    before_joining=True,
)(transactions.multi)


@COMMANDS.connection(
    "EXEC",
    "1.2.0",
    "Executes a transaction, with nothing between its commands.",
    group="transactions",
    complexity=INDIRECT,
)
def exec_(connection: Connection, words: Words) -> Reply:
    """Reached only outside a transaction; see `Transaction.accept`."""
    raise CommandError("EXEC without MULTI")


@COMMANDS.connection(
    "DISCARD", "2.0.0", "Discards a transaction.", group="transactions", in_multi=True, fast=True
)
def discard(connection: Connection, words: Words) -> Status:
    if connection.transaction is None:
        raise CommandError("DISCARD without MULTI")
    transactions.discard(connection)
    return OK


@COMMANDS.connection(
    "WATCH key ...",
    "2.2.0",
    "Makes the next transaction run only if none of these keys changes.",
    group="transactions",
    in_multi=True,
    access="",
    fast=True,
    needs_data=True,
)
def watch(connection: Connection, words: Words) -> RawReply:
    if connection.transaction is not None:
        raise CommandError("WATCH inside MULTI is not allowed")
    connection.watching.watch(connection, words[1:])
    return NO_REPLY  # answered when its entry is applied


@COMMANDS.connection(
    "UNWATCH", "2.2.0", "Forgets all watched keys.", group="transactions", at_once=True, fast=True
)
def unwatch(connection: Connection, words: Words) -> Status:
    connection.watching.leave(connection)
    return OK


# CLIENT and its subcommands


def client_setname(connection: Connection, words: Words) -> Status:
    """CLIENT SETNAME name."""
    connection.info.name = valid_name(words[2])
    return OK


def client_getname(connection: Connection, words: Words) -> str | None:
    """CLIENT GETNAME: nil when there is none."""
    return connection.info.name or None


def client_setinfo(connection: Connection, words: Words) -> Reply | RawReply:
    """CLIENT SETINFO LIB-NAME|LIB-VER value, or ERRORS DETAILED, or CALLS PACKED."""
    field = words[2].lower()
    if not is_plain(words[3]):
        raise CommandError(f"{field} cannot contain spaces, newlines or special characters.")
    if field == "lib-name":
        connection.info.lib_name = words[3]
    elif field == "lib-ver":
        connection.info.lib_ver = words[3]
    elif field == "errors" and words[3].lower() == "detailed":
        connection.send_details()
    elif field == "calls" and words[3].lower() == "packed":
        return _pack_calls(connection)
    else:
        raise CommandError(f"Unrecognized option '{words[2][:128]}'")
    return OK


def _pack_calls(connection: Connection) -> RawReply:
    """Switch a connection to calls of machines in msgpack (`_calling.packed_calls`)."""
    front = connection.front
    is_listening = subscriptions.find(connection) is not None or connection in front.monitors
    is_busy = connection.waiting or connection.transaction is not None
    # A connection has a dispatch table of its own only under CLIENT TRACKING.
    if is_listening or is_busy or connection.dispatch_table is not front.dispatch_table:
        raise CommandError("only an idle connection without tracking can carry packed calls")

    # The OK must be encoded before the switch, or it would be packed too.
    connection.emit(OK)
    connection.pack_calls()
    return NO_REPLY


def client_id(connection: Connection, words: Words) -> int:
    """CLIENT ID: grows with every connection to this node."""
    return connection.id


def local_address(connection: Connection) -> str:
    """The address that the client connected to."""
    transport = connection.transport
    return "" if transport is None else address_of(transport.get_extra_info("sockname"))


def describe(connection: Connection) -> str:
    """One line of CLIENT LIST."""
    now = connection.front.clock
    transaction, subscriber = connection.transaction, subscriptions.find(connection)
    queued = len(transaction.commands) if isinstance(transaction, Transaction) else -1
    database = -1 if connection.target == NOWHERE else database_of(connection.target)

    flags = ""  # Redis' letters
    if connection in connection.front.monitors:
        flags += "O"
    if subscriber is not None:
        flags += "P"
    if connection.state.parked is not None:
        flags += "b"
    flags += tracking.flags_of(connection)
    if connection.info.peer.startswith("/"):
        flags += "U"

    return (
        f"id={connection.id} addr={connection.info.peer} laddr={local_address(connection)} "
        f"name={connection.info.name} "
        f"age={int(now - connection.info.born)} idle={int(now - connection.info.seen)} "
        f"flags={flags or 'N'} db={database} {subscriptions.describe(subscriber)} "
        f"multi={queued} omem={connection.unsent_bytes()} "
        f"cmd={connection.last_command or 'NULL'} user={connection.caller.user.name} "
        f"redir={tracking_commands.client_getredir(connection, [])} resp={connection.proto} "
        f"lib-name={connection.info.lib_name} lib-ver={connection.info.lib_ver}"
    )


def client_info(connection: Connection, words: Words) -> Verbatim:
    """CLIENT INFO. It omits our `consistency` field, because go-redis rejects unknown fields."""
    return Verbatim(describe(connection) + "\n")


def client_list(connection: Connection, words: Words) -> Verbatim:
    """CLIENT LIST [TYPE type | ID id ...]: a line for each connection."""
    clients = connections_of(connection.front)
    chosen = list(clients.values())
    if len(words) > 2:
        option = words[2].upper()
        if option == "ID" and len(words) > 3:
            numbers = [integer(word, "Invalid client ID") for word in words[3:]]
            chosen = [clients[number] for number in numbers if number in clients]
        elif option == "TYPE" and len(words) == 4:
            wanted = client_type(words[3])
            chosen = [client for client in chosen if type_of(client) == wanted]
        else:
            raise CommandError("syntax error")

    # An id may be given many times, but each client is described only once.
    lines = {
        client: f"{describe(client)} consistency={client.read_mode.wanted}\n"
        for client in set(chosen)
    }
    return Verbatim("".join(lines[client] for client in chosen))


def client_type(word: str) -> str:
    """Parse a client type. Raises CommandError if it is unknown."""
    kind = word.lower()
    if kind not in ("normal", "master", "replica", "slave", "pubsub"):
        raise CommandError(f"Unknown client type '{word[:128]}'")
    return kind


def type_of(connection: Connection) -> str:
    """The type of a client: `normal` or `pubsub`."""
    return "normal" if subscriptions.find(connection) is None else "pubsub"


def client_kill(connection: Connection, words: Words) -> Status | int:
    """CLIENT KILL addr:port, or CLIENT KILL with filters, which returns a count."""
    clients = list(connections_of(connection.front).values())
    if len(words) == 3:
        found = [client for client in clients if client.info.peer == words[2]]
        if not found:
            raise CommandError("No such client")
        kill(connection, found)
        return OK

    if len(words) % 2:
        raise CommandError("syntax error")
    skip_me = True
    for option, value in zip(words[2::2], words[3::2], strict=True):
        option = option.upper()
        if option == "ID":
            wanted = integer(value, NO_CLIENT_ID)
            if wanted <= 0:
                raise CommandError(NO_CLIENT_ID)
            clients = [client for client in clients if client.id == wanted]
        elif option == "ADDR":
            clients = [client for client in clients if client.info.peer == value]
        elif option == "SKIPME" and value.lower() in ("yes", "no"):
            skip_me = value.lower() == "yes"
        elif option == "TYPE":
            kind = client_type(value)
            clients = [client for client in clients if type_of(client) == kind]
        elif option == "USER":
            if value not in connection.permissions.users.known:
                raise CommandError(f"No such user '{value[:128]}'")
            clients = [client for client in clients if client.caller.user.name == value]
        elif option == "LADDR":
            clients = [client for client in clients if local_address(client) == value]
        elif option == "MAXAGE":
            if (age := integer(value, "maxage is not an integer or out of range")) <= 0:
                raise CommandError("maxage should be greater than 0")
            born_max = connection.front.clock - age
            clients = [client for client in clients if client.info.born <= born_max]
        else:
            raise CommandError("syntax error")

    if skip_me:
        clients = [client for client in clients if client is not connection]
    kill(connection, clients)
    return len(clients)


def kill(connection: Connection, victims: list[Connection]) -> None:
    """Close connections at once. The caller's own connection gets its answer first."""
    for victim in victims:
        if victim is connection:
            connection.close()
        else:
            victim.abort()


def client_reply(connection: Connection, words: Words) -> Status | RawReply:
    """CLIENT REPLY ON|OFF|SKIP: SKIP silences the next command alone."""
    mode = {"ON": REPLY_ON, "OFF": REPLY_OFF, "SKIP": REPLY_SKIP}.get(words[2].upper())
    if mode is None:
        raise CommandError("syntax error")
    connection.choose_replies(mode)
    return OK if mode == REPLY_ON else NO_REPLY


def client_on_off(connection: Connection, words: Words) -> Status:
    """CLIENT NO-EVICT|NO-TOUCH ON|OFF. NO-TOUCH has no effect."""
    if words[2].upper() not in ("ON", "OFF"):
        raise CommandError("syntax error")
    if words[1].lower() == "no-evict":
        connection.info.is_evictable = words[2].upper() == "OFF"
    return OK


def client_pause(connection: Connection, words: Words) -> Status:
    """CLIENT PAUSE milliseconds [WRITE|ALL]: hold the commands of this node's clients."""
    pause_ms = integer(words[2], "timeout is not an integer or out of range")
    if pause_ms < 0:
        raise CommandError("timeout is negative")
    if len(words) == 4 and words[3].upper() not in ("WRITE", "ALL"):
        raise CommandError("CLIENT PAUSE mode must be WRITE or ALL")
    connection.front.gate.pause(pause_ms / 1000, words[-1].upper() != "WRITE")
    return OK


def client_unpause(connection: Connection, words: Words) -> Status:
    """CLIENT UNPAUSE."""
    connection.front.gate.unpause()
    connection.front.resume()
    return OK


def client_unblock(connection: Connection, words: Words) -> int:
    """CLIENT UNBLOCK id [TIMEOUT|ERROR]: end another client's blocking command."""
    other = connections_of(connection.front).get(integer(words[2]))
    reason = words[3].upper() if len(words) == 4 else "TIMEOUT"
    if reason not in ("TIMEOUT", "ERROR"):
        raise CommandError("CLIENT UNBLOCK reason should be TIMEOUT or ERROR")
    if other is None or other.state.parked is None or other.state.parked.done():
        return 0
    error = Unblocked("client unblocked via CLIENT UNBLOCK")
    # `otherwise` is the blocked command's answer on a timeout.
    other.state.parked.dismiss(error if reason == "ERROR" else other.state.parked.otherwise)
    return 1


def client_consistency(connection: Connection, words: Words) -> str:
    """CLIENT CONSISTENCY [linearizable | lease | local | max-age MS | default]."""
    if len(words) == 2:
        return str(connection.read_mode.wanted).replace(":", " ")
    read_queue = connection.front.read_queue
    if len(words) == 3 and words[2].lower() == "default":
        connection.read_at(read_queue.default)
        return OK
    try:
        connection.read_at(read_queue.mode_for(parse_level(":".join(words[2:]))))
    except ConfigError as error:
        raise CommandError(str(error)) from None
    return OK


def client_help(connection: Connection, words: Words) -> Reply:
    """CLIENT HELP."""
    return [Status(line) for line in CLIENT_HELP]


_ADMIN: Final = f"connection {ADMIN}"
SUBCOMMANDS: Final = (
    sub("SETNAME name", "Names the connection.", client_setname, inline=True, harmless=True),
    sub("GETNAME", "Returns its name.", client_getname, inline=True, harmless=True),
    sub("SETINFO <LIB-NAME|LIB-VER> value", "Names the client's library.", client_setinfo,
        inline=True, harmless=True),
    sub("ID", "Returns the connection's id.", client_id, inline=True, harmless=True),
    sub("INFO", "Describes the connection.", client_info, inline=True, leaderless=True),
    sub("LIST [TYPE type] [ID id ...]", "Describes this node's connections.", client_list,
        acl=_ADMIN, inline=True, leaderless=True),
    sub("KILL filter ...", "Closes connections.", client_kill, acl=_ADMIN),
    sub("REPLY <ON|OFF|SKIP>", "Chooses whether commands are answered.", client_reply),
    sub("NO-EVICT <ON|OFF>", "Exempts from `maxmemory-clients`.", client_on_off, acl=_ADMIN),
    sub("NO-TOUCH <ON|OFF>", "Accepted.", client_on_off, acl=_ADMIN),
    sub("PAUSE timeout [WRITE|ALL]", "Holds commands.", client_pause, words_max=4, acl=_ADMIN),
    sub("UNPAUSE", "Ends a pause.", client_unpause, acl=_ADMIN),
    sub("UNBLOCK id [TIMEOUT|ERROR]", "Ends a client's wait.", client_unblock, words_max=4,
        acl=_ADMIN),
    sub("TRACKING <ON|OFF> [option ...]", "Asks for invalidation messages.",
        tracking_commands.client_tracking),
    sub("TRACKINGINFO", "Describes the tracking.", tracking_commands.client_trackinginfo),
    sub("CACHING <YES|NO>", "Chooses whether to track a read.", tracking_commands.client_caching),
    sub("GETREDIR", "Returns who gets the invalidations.", tracking_commands.client_getredir),
    sub("CONSISTENCY [level] [milliseconds]", "Shows or sets the read level.", client_consistency,
        words_max=4, harmless=True),
    sub("HELP", "Lists the subcommands.", client_help),
)  # fmt: skip


@COMMANDS.connection(
    "CLIENT subcommand [argument ...]",
    "2.4.0",
    "Manages connections.",
    subcommands=SUBCOMMANDS,
    acl="",
)
def client(connection: Connection, words: Words) -> object:
    return COMMANDS["client"].subcommand_in(words).function(connection, words)


CLIENT_HELP: Final = (
    "CLIENT <subcommand> [<arg> ...]. Subcommands are:",
    "CONSISTENCY [linearizable | lease | local | max-age <milliseconds> | default]",
    "    Show or choose how current the reads of this connection are.",
    "GETNAME, SETNAME <name>, SETINFO <lib-name | lib-ver> <value>",
    "    Show or set what this connection is called.",
    "ID, INFO, LIST [TYPE <type> | ID <id> ...]",
    "    Show this connection, or all.",
    "KILL <ip:port> | <option> <value> ...",
    "    Close connections; options are ID, ADDR, LADDR, TYPE, USER, MAXAGE and SKIPME.",
    "NO-EVICT, NO-TOUCH <ON | OFF>",
    "    Exempt this client from maxmemory-clients. NO-TOUCH has no effect.",
    "PAUSE <milliseconds> [WRITE | ALL], UNPAUSE",
    "    Hold the commands of this node's clients, or let them go on.",
    "UNBLOCK <id> [TIMEOUT | ERROR]",
    "    End the wait of a blocked client.",
    "TRACKING <ON | OFF> [REDIRECT <id>] [BCAST] [PREFIX <prefix> ...] [OPTIN] [OPTOUT] [NOLOOP]",
    "    Get invalidation messages for the keys that this connection reads.",
    "CACHING <YES | NO>, TRACKINGINFO, GETREDIR",
    "    Choose whether the next command is tracked, or show the tracking state.",
    "REPLY <ON | OFF | SKIP>",
    "    Choose whether commands of this connection are answered.",
    "HELP",
    "    Print this help.",
)


def variants() -> list[Variant]:
    """The commands as a connection runs them. ACL, WAIT and WAITAOF have other handlers here."""
    own: dict[str, Callable[..., object]] = dict.fromkeys(copies.COMMANDS, replicas.wait)
    own["acl"] = acl
    return [Variant(spec, own.get(name, spec.function)) for name, spec in COMMANDS.items()]


def hidden_handlers(specs: Iterable[CommandSpec]) -> Iterator[str]:
    """A refusal for each of a program's handlers that a connection command would hide."""
    for spec in specs:
        ours = COMMANDS.get(spec.name)
        if ours is not None and not (ours.admission.gives_way or spec.is_wrapper):
            yield (
                f"clients cannot call the handler {spec.name!r}, because the node answers "
                f"{spec.name.upper()} itself; remove the handler, or give it another name"
            )
