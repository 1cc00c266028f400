"""Permission errors, worded as in Redis 7.4. The log keeps the words of 7.0 at older levels."""

from typing import Final

from pyraft_fast._commands.acl.user import CHANNEL, COMMAND, KEY, OPTION, Denial
from pyraft_fast._store import rules
from pyraft_fast.errors import CommandError, NoPerm, RaftException

_REFUSED: Final = {
    COMMAND: "this user has no permissions to run the '{}' command",
    KEY: "this user has no permissions to access one of the keys used as arguments",
    CHANNEL: "this user has no permissions to access one of the channels used as arguments",
}
_SUBJECTS: Final = {COMMAND: "command", KEY: "key", CHANNEL: "channel"}
_IN_SCRIPT: Final = {
    COMMAND: "can't run this command or subcommand",
    KEY: "can't access at least one of the keys mentioned in the command arguments",
    CHANNEL: "can't publish to the channel mentioned in the command",
}
_AT_EXEC: Final = {
    COMMAND: "no permission to execute the command or subcommand",
    KEY: "no permission to touch the specified keys",
    CHANNEL: "no permission to access one of the channels used as arguments",
}


def refused(denial: Denial, user: str, level: int = rules.NEWER_ERRORS) -> RaftException:
    """The error for a command. Pass the cluster's `level` if the error arises in the log."""
    if denial.about == OPTION:
        return CommandError(
            f"{denial.name} option of SORT denied due to insufficient ACL permissions."
        )
    if level < rules.NEWER_ERRORS:
        return NoPerm(_REFUSED[denial.about].replace("{}", denial.name))
    if denial.about == COMMAND:
        return NoPerm(tried(denial, user))
    return NoPerm(f"No permissions to access a {_SUBJECTS[denial.about]}")


def tried(denial: Denial, user: str) -> str:
    """The answer of ACL DRYRUN."""
    verb = "run" if denial.about == COMMAND else "access"
    return f"User {user} has no permissions to {verb} the '{denial.name}' {_SUBJECTS[denial.about]}"


def refused_in_script(denial: Denial, user: str, level: int) -> RaftException:
    """The error for a command of a script."""
    if level >= rules.NEWER_ERRORS:
        return CommandError(f"ACL failure in script: {refused(denial, user)}")
    return CommandError(f"The user executing the script {_IN_SCRIPT[denial.about]}")


def refused_at_exec(denial: Denial) -> RaftException:
    """The error for a command that was allowed when it was queued."""
    if denial.about == OPTION:
        return refused(denial, "")
    return NoPerm(
        "ACLs rules changed between the moment the transaction was accumulated and the EXEC call. "
        f"This command is no longer allowed for the following reason: {_AT_EXEC[denial.about]}"
    )
