"""RAFT.AS runs a script with the permissions of a user.

What a script calls is known only once it runs, and it runs on every node. So a restricted user's
EVAL is wrapped in RAFT.AS, which puts the user's name into the log. Each node applies the rules in
force at that entry, and all reach the same verdict.
"""

from __future__ import annotations

from typing import Any, Final

from pyraft_fast.errors import CommandError, NoPerm, RaftException
from pyraft_fast.worker.acl import categories
from pyraft_fast.worker.acl.refusals import refused, refused_in_script
from pyraft_fast.worker.acl.user import OPTION, Denial, User
from pyraft_fast.worker.growth import of_carried
from pyraft_fast.worker.records import ANY, OURS, Commands
from pyraft_fast.worker.words import Words, arity_error

COMMANDS: Final = Commands("scripting")
AS, AS_READER = "raft.as", "raft.as_ro"
CARRIED: Final = 2  # the position of the wrapped command
CARRIERS: Final = {
    **dict.fromkeys(("eval", "evalsha", "fcall"), AS),
    **dict.fromkeys(("eval_ro", "evalsha_ro", "fcall_ro"), AS_READER),
}


def check(user: User, words: Words) -> None:
    """Raise an error unless the user may run this built-in command."""
    facts = categories.ours(words)
    denial = user.denial(facts, words)
    if denial is not None:
        raise refused(denial)


def denial_in_script(users: Any, words: Words) -> RaftException | None:
    """Return the error for a command that the user of the running script may not call."""
    user, facts = users.acting, categories.ours(words)
    denial = user.denial(facts, words)
    if denial is not None:
        users.on_denied(denial)
        return refused_in_script(denial)
    option = facts.option_for_all(words)
    if option and not user.may_read_all(facts, words):
        return refused(Denial(OPTION, 0, option))
    return None


def may_call(user: User | None, words: Words) -> bool:
    """Whether a user (None: unrestricted) may run a command. Raises ValueError if it is invalid."""
    command = OURS.get(words[0].lower())
    if command is None:
        raise ValueError("Invalid command passed to redis.acl_check_cmd()")
    if len(words) <= command.least:
        raise ValueError("Wrong number of args for redis.acl_check_cmd()")
    return user is None or user.denial(categories.ours(words), words) is None


def _run(node: Any, words: Words, carrier: str) -> Any:
    name, carried = str(words[1]), words[CARRIED:]
    script = str(carried[0]).lower()
    if CARRIERS.get(script) != carrier:
        raise CommandError(f"{carrier.upper()} carries no '{script[:128]}'")
    command = OURS[script]
    if len(carried) <= command.least or (command.most != ANY and len(carried) > command.most + 1):
        raise arity_error(script)
    users = node.store.databases.users
    user = users.find(name)
    if user is None:
        raise NoPerm(f"user '{name[:128]}' no longer exists")
    check(user, carried)
    users.acting = user
    try:
        return command.function(node, carried)
    finally:
        users.acting = None


@COMMANDS.write(
    "RAFT.AS user command script numkeys [key ...] [arg ...]",
    "0.1.0",
    "Runs a script with the permissions of a user.",
    level=2,
    grows=of_carried(CARRIED),
    access="RW",
)
def do_as(node: Any, words: Words) -> Any:
    return _run(node, words, AS)


@COMMANDS.read(
    "RAFT.AS_RO user command script numkeys [key ...] [arg ...]",
    "0.1.0",
    "Runs a script that only reads with the permissions of a user.",
)
def do_as_ro(node: Any, words: Words) -> Any:
    return _run(node, words, AS_READER)
