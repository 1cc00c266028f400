"""The ACL command, with the replies of Redis 7.

Users belong to the cluster, so subcommands about them wait until this node has applied all
acknowledged writes. Before a rule enters the log, we validate its command names and replace
passwords with their hashes.
"""

import secrets
from collections.abc import Callable
from typing import Final

from pyraft_fast._commands.acl.catalogue import CATEGORIES, Catalogue
from pyraft_fast._commands.acl.configured import read_users
from pyraft_fast._commands.acl.permissions import ADMIN
from pyraft_fast._commands.acl.redis_only import is_redis_only
from pyraft_fast._commands.acl.refusals import tried
from pyraft_fast._commands.acl.renames import read_renames
from pyraft_fast._commands.acl.user import (
    NO_FIRST_WORD,
    NO_NAME,
    SYNTAX,
    UNKNOWN,
    Knows,
    Rules,
    User,
    changes_passwords,
    hashed,
    merged,
)
from pyraft_fast._commands.acl.users import DEFAULT, DELETE, SET, Users, users_of
from pyraft_fast._commands.admin.host import AdminHost
from pyraft_fast._commands.admin.shutdown import siblings_of
from pyraft_fast._commands.definitions import Commands, sub
from pyraft_fast._commands.raft_spellings import respelled
from pyraft_fast._config.settings import Settings
from pyraft_fast._store.types import RedisSet
from pyraft_fast._store.words import Reply, Words, arity_error, integer
from pyraft_fast.errors import CommandError, ConfigError, RaftException
from pyraft_fast.future import Future
from pyraft_fast.protocol.replies import Map, Status

COMMANDS: Final = Commands("server")
BITS_MAX: Final = 4096
LOG_SHOWN: Final = 10  # the default count of ACL LOG
NO_FILE: Final = (
    "This Redis instance is not configured to use an ACL file. You may want to specify users via "
    "the ACL SETUSER command and then issue a CONFIG REWRITE (assuming you have a Redis "
    "configuration file set) in order to store users in the Redis configuration."
)
HELP: Final = """\
ACL <subcommand> [<arg> [value] [opt] ...]. Subcommands are:
CAT [<category>]
    List all commands that belong to <category>, or all command categories
    when no category is specified.
DELUSER <username> [<username> ...]
    Delete a list of users.
DRYRUN <username> <command> [<arg> ...]
    Returns whether the user can execute the given command without executing the command.
GETUSER <username>
    Get the user's details.
GENPASS [<bits>]
    Generate a secure 256-bit user password. The optional `bits` argument can
    be used to specify a different size.
LIST
    Show users details in config file format.
LOAD
    Reload users from the ACL file.
LOG [<count> | RESET]
    Show the ACL log entries.
SAVE
    Save the current config to the ACL file.
SETUSER <username> <attribute> [<attribute> ...]
    Create or modify a user with the specified attributes.
USERS
    List all the registered usernames.
WHOAMI
    Return the current connection username.
HELP
    Prints this help."""


def knowing(catalogue: Catalogue, settings: Settings) -> Knows:
    """Return a function that validates the command or category in a rule."""
    elsewhere = {machine.lower() for machine in settings.machines_of_group_0}

    def knows(sign: str, name: str) -> str:
        # Group 0 has those machines, and checks the same rules again.
        if is_redis_only(name) or name.removeprefix("@").partition(".")[0] in elsewhere:
            return ""
        if name[:1] == "@":
            return "" if name[1:] in CATEGORIES or name[1:] in catalogue.categories() else UNKNOWN
        command, bar, last = name.rpartition("|")
        if not bar:
            return "" if catalogue.look_up(name) else UNKNOWN
        parent, bar, first = command.partition("|")
        spec = catalogue.look_up(parent)
        if spec is None or (bar and first not in spec.subcommands):
            return UNKNOWN
        if sign == "-" and last and last not in spec.subcommands:
            return UNKNOWN
        if bar:
            return NO_FIRST_WORD
        if not last:
            return SYNTAX
        return "" if last in spec.subcommands or not spec.subcommands else UNKNOWN

    return knows


def restrict(users: Users, settings: Settings, catalogue: Catalogue) -> None:
    """Enforce the users and renamed commands of a node's settings. Raises ConfigError."""
    users.renames = read_renames(settings.restrictions, catalogue)
    users.configure(read_users(settings, knowing(catalogue, settings)))


class AclAdmin:
    """The subcommands of ACL."""

    def __init__(self, node: AdminHost) -> None:
        self.users: Users = users_of(node.store)
        self.catalogue = Catalogue(node.worker.table)
        self._node = node

    # Answered from this node's own state

    def cat(self, words: Words) -> list[str]:
        if len(words) == 2:
            return self.catalogue.categories()
        wanted = str(words[2]).lower()
        if wanted not in self.catalogue.categories():
            raise CommandError(f"Unknown category '{str(words[2])[:128]}'")
        return [spec.name for spec in self.catalogue.all() if wanted in spec.categories]

    def genpass(self, words: Words) -> str:
        bits = integer(words[2]) if len(words) > 2 else 256
        if not 0 < bits <= BITS_MAX:
            raise CommandError(
                "ACL GENPASS argument must be the number of bits for the output password, a "
                f"positive number up to {BITS_MAX}"
            )
        chars = (bits + 3) // 4
        return secrets.token_hex((chars + 1) // 2)[:chars]

    def log(self, words: Words) -> Reply:
        if len(words) > 2 and str(words[2]).lower() == "reset":
            self.users.denials.clear()
            return Status("OK")
        return self.users.denials.show(integer(words[2]) if len(words) > 2 else LOG_SHOWN)

    def load(self, words: Words) -> object:
        """Under `--groups`, the other nodes on this host have the same file."""
        self.read_file()
        siblings = siblings_of(self._node)
        return Status("OK") if siblings is None else siblings.load_users()

    def read_file(self) -> None:
        """Replace this node's configured users. Raises CommandError."""
        self.save([])
        settings = self._node.settings
        try:
            self.users.configure(read_users(settings, knowing(self.catalogue, settings)))
        except ConfigError as error:
            raise CommandError(f"{error}; no user was changed") from None

    def save(self, words: Words) -> Status:
        """Every user is on disk already: in the file, or in the log."""
        if not self._node.settings.acl_file:
            raise CommandError(NO_FILE)
        return Status("OK")

    def help(self, words: Words) -> list[Status]:
        return [Status(line) for line in HELP.split("\n")]

    def whoami(self, words: Words) -> str:
        """Answer in-process callers. A client's connection answers this itself."""
        return DEFAULT

    # Answered from replicated state

    def show_all(self, words: Words) -> list[str]:
        return [str(user) for _, user in sorted(self.users.known.items())]

    def names(self, words: Words) -> list[str]:
        return sorted(self.users.known)

    def getuser(self, words: Words) -> Map | None:
        user = self.users.known.get(str(words[2]))
        if user is None:
            return None
        shown = Map({"flags": RedisSet(user.flags), "passwords": list(user.passwords)})
        shown.update(
            _shown(user.own), selectors=[Map(_shown(selector)) for selector in user.selectors]
        )
        return shown

    def dryrun(self, words: Words) -> str:
        user = self.users.known.get(str(words[2]))
        if user is None:
            raise CommandError(f"User '{str(words[2])[:128]}' not found")
        command = respelled(words[3:]) or words[3:]
        spec = self.catalogue.find(command)
        if spec is None:
            raise CommandError(f"Command '{str(command[0])[:128]}' not found")
        if not self.catalogue.fits(command):
            raise arity_error(str(command[0]).lower())
        denial = user.denial(spec, command)
        return Status("OK") if denial is None else tried(denial, user.name)

    def setuser(self, words: Words) -> Future:
        name, rules = str(words[2]), merged([str(word) for word in words[3:]])
        if NO_NAME.search(name):
            raise CommandError("Usernames can't contain spaces or null characters")
        self._refuse_configured([name])
        self.check_rules(name, rules)
        return self.users.propose([SET, name, [hashed(rule) for rule in rules]])

    def check_rules(self, name: str, rules: list[str]) -> None:
        """Raise CommandError unless these rules of SETUSER would do what they say."""
        settings = self._node.settings
        if name == DEFAULT and settings.password is not None and any(map(changes_passwords, rules)):
            flag = "--requirepass-file" if settings.password_file else "--requirepass"
            raise CommandError(
                f"the password of 'default' comes from {flag}, so change it there, on every node. "
                "To disable that user, send ACL SETUSER default off"
            )
        before = self.users.find(name)
        tried_out = User(name, "" if before is None else before.encode())
        knows = knowing(self.catalogue, settings)
        for rule in rules:
            tried_out.change(rule, knows)

    def deluser(self, words: Words) -> Future:
        names = [str(word) for word in words[2:]]
        if DEFAULT in names:
            raise CommandError("The 'default' user cannot be removed")
        self._refuse_configured(names)
        return self.users.propose([DELETE, names])

    def _refuse_configured(self, names: list[str]) -> None:
        if name := next((name for name in names if name in self.users.configured), None):
            raise CommandError(
                f"user '{name[:128]}' is defined in this node's configuration, which overrides the "
                "cluster's users; edit the ACL file and run ACL LOAD, or edit the `user` line and "
                "restart the node"
            )


def _shown(rules: Rules) -> dict[str, str]:
    return {
        "commands": rules.shown_commands(),
        "keys": rules.shown_keys(),
        "channels": rules.shown_channels(),
    }


SUBCOMMANDS: Final = (
    sub("CAT [category]", "Lists categories, or the commands of one.", AclAdmin.cat, words_max=3),
    sub("GENPASS [bits]", "Returns a random password.", AclAdmin.genpass, words_max=3),
    sub("HELP", "Lists the subcommands.", AclAdmin.help),
    sub("WHOAMI", "Returns the connection's user.", AclAdmin.whoami, inline=True),
    sub("LOG [count|RESET]", "Lists recent refusals.", AclAdmin.log, words_max=3, acl=ADMIN),
    sub("SAVE", "Writes nothing; users are kept in the log.", AclAdmin.save, acl=ADMIN),
    sub("LOAD", "Reads this node's ACL file again.", AclAdmin.load, acl=ADMIN),
    sub("LIST", "Lists users with their rules.", AclAdmin.show_all, acl=ADMIN, needs_data=True),
    sub("USERS", "Lists the names of users.", AclAdmin.names, acl=ADMIN, needs_data=True),
    sub("GETUSER username", "Returns a user's rules.", AclAdmin.getuser, acl=ADMIN,
        needs_data=True),
    sub("DRYRUN username command [argument ...]", "Tests a user's rules.", AclAdmin.dryrun,
        acl=ADMIN, needs_data=True),
    sub("SETUSER username [rule ...]", "Changes a user.", AclAdmin.setuser, acl=ADMIN,
        needs_data=True),
    sub("DELUSER username ...", "Deletes users.", AclAdmin.deluser, acl=ADMIN, needs_data=True),
)  # fmt: skip


@COMMANDS.local(
    "ACL subcommand [argument ...]", "6.0.0", "Manages users.", acl="", subcommands=SUBCOMMANDS
)
def do_acl(node: AdminHost, words: Words) -> object:
    chosen = COMMANDS["acl"].chosen_by(words)
    if chosen.words_min < chosen.words_max < len(words):
        raise CommandError(
            f"unknown subcommand or wrong number of arguments for '{words[1].lower()}'. Try ACL "
            "HELP."
        )
    acl, function = AclAdmin(node), COMMANDS["acl"].subcommand_in(words).function
    if not chosen.admission.needs_data:
        return function(acl, words)
    return _after(acl.users.catch_up(), lambda: function(acl, words), words)


def _after(reading: Future, act: Callable[[], object], words: Words) -> object:
    """Call `act` once `reading` completes. Return its result, or a future of it."""
    answer = Future(words)

    def go_on(done: Future) -> None:
        if isinstance(done.value, RaftException):
            answer.set(done.value)
            return
        try:
            value = act()
        except RaftException as error:
            value = error
        if isinstance(value, Future):
            value.add_serving_callback(lambda finished: answer.set(finished.value))
        else:
            answer.set(value)

    reading.add_serving_callback(go_on)
    return answer.value if answer.done() else answer
