"""RAFT.AS runs a script with the permissions of a user.

What a script calls is known only once it runs, and it runs on every node. So a restricted user's
EVAL is wrapped in RAFT.AS, which puts the user's name into the log. Each node applies the rules in
force at that entry, and all reach the same verdict.

Other nodes know neither the users nor the renamed commands of this node's configuration. In those
cases the rules themselves follow the name, one on each line.
"""

from functools import lru_cache
from typing import Final

from pyraft_fast._base.limits import USER_CHARS_MAX
from pyraft_fast._commands.acl.permissions import ADMIN
from pyraft_fast._commands.acl.refusals import refused, refused_in_script
from pyraft_fast._commands.acl.user import OPTION, Denial, User, knows_all
from pyraft_fast._commands.acl.users import Users, users_of
from pyraft_fast._commands.definitions import Commands
from pyraft_fast._commands.growth import of_wrapped
from pyraft_fast._commands.spec import SPECS, built_in
from pyraft_fast._store.store import Context
from pyraft_fast._store.words import Words, arity_error
from pyraft_fast.errors import CommandError, NoPerm, RaftException

COMMANDS: Final = Commands("scripting")
AS, AS_READER = "raft.as", "raft.as_ro"
WRAPPED_AT: Final = 2  # the position of the wrapped command


def wrapper_of(name: str) -> str:
    """The command that wraps a restricted user's script, or "" if `name` runs none."""
    spec = SPECS.get(name)
    if spec is None or not spec.permissions.runs_script or name in (AS, AS_READER):
        return ""
    return AS if spec.write else AS_READER


def signature_of(users: Users, user: User) -> str:
    """The word that stands for one of `users.known` in RAFT.AS."""
    if user.name not in users.configured and not users.renames:
        return user.name
    if not user.signature:
        copy = User(user.name, f"{user.encode()}\nresetpass")
        for name in filter(SPECS.__contains__, users.renames):
            for selector in (
                () if SPECS[name].permissions.runs_script else (copy.own, *copy.selectors)
            ):
                selector.change(f"-{name}", knows_all)
        user.signature = f"{user.name}\n{copy.encode()}"
    return user.signature


@lru_cache(256)
def _signed_by(signature: str) -> User:
    return User(*signature.split("\n", 1))


def denial_in_script(users: Users, user: User, level: int, words: Words) -> RaftException | None:
    """Return the error for a command that the user of the running script may not call."""
    spec = built_in(words)
    denial = user.denial(spec, words)
    if denial is not None:
        users.denied_to_script(user.name, denial)
        return refused_in_script(denial, user.name, level)
    option = spec.permissions.pattern_option and spec.permissions.pattern_option(words)
    if option and not user.may_read_all(spec, words):
        return refused(Denial(OPTION, 0, option), user.name)
    return None


def may_call(user: User | None, words: Words) -> bool:
    """Whether a user (None: unrestricted) may run a command. Raises ValueError if it is invalid."""
    command = SPECS.get(words[0].lower())
    if command is None:
        raise ValueError("Invalid command passed to redis.acl_check_cmd()")
    if len(words) < command.words_min:
        raise ValueError("Wrong number of args for redis.acl_check_cmd()")
    return user is None or user.denial(built_in(words), words) is None


def _user_of(context: Context, name: str) -> User | None:
    if "\n" in name and len(name) <= 2 * USER_CHARS_MAX:
        return _signed_by(name)
    return users_of(context.store).find(name)


def run_as(context: Context, words: Words, wrapper: str, user: User | None) -> object:
    """Run the script that `wrapper` carries. `user` is None if it no longer exists."""
    name, wrapped = str(words[1]), words[WRAPPED_AT:]
    script = str(wrapped[0]).lower()
    if wrapper_of(script) != wrapper:
        raise CommandError(f"{wrapper.upper()} carries no '{script[:128]}'")
    command = SPECS[script]
    if not command.fits(wrapped):
        raise arity_error(script)
    if user is None:
        raise NoPerm(f"user '{name[:128]}' no longer exists")
    denial = user.denial(command, wrapped)
    if denial is not None:
        raise refused(denial, user.name, context.store.level)
    return command.function(context, wrapped, user)


@COMMANDS.write(
    "RAFT.AS user command script numkeys [key ...] [arg ...]",
    "0.2.0",
    "Runs a script with the permissions of a user.",
    level=2,
    grows=of_wrapped(WRAPPED_AT),
    access="RW",
    acl=ADMIN,
    runs_script=True,
    values=WRAPPED_AT,
)
def do_as(context: Context, words: Words) -> object:
    return run_as(context, words, AS, _user_of(context, str(words[1])))


@COMMANDS.read(
    "RAFT.AS_RO user command script numkeys [key ...] [arg ...]",
    "0.2.0",
    "Runs a script that only reads with the permissions of a user.",
    acl=ADMIN,
    runs_script=True,
)
def do_as_ro(context: Context, words: Words) -> object:
    return run_as(context, words, AS_READER, _user_of(context, str(words[1])))
