"""Reads the users that a node's configuration defines, in `user` lines or in an ACL file."""

from collections.abc import Sequence
from typing import Final

from pyraft_fast._base.limits import USERS_MAX
from pyraft_fast._commands.acl.user import NO_NAME, Knows, User, knows_all, merged
from pyraft_fast._commands.acl.users import DEFAULT
from pyraft_fast._config.settings import Settings
from pyraft_fast._config.syntax import Directive, read_acl_file
from pyraft_fast._config.templates import UNEXPANDED, is_placeholder
from pyraft_fast.errors import CommandError

ALL_DATABASES: Final = "alldbs"  # Valkey writes it for every user; here it always holds


def read_users(settings: Settings, knows: Knows) -> dict[str, User]:
    """Return the configured users by name. Raises ConfigError, which quotes no password."""
    lines = [restriction for restriction in settings.restrictions if restriction.name == "user"]
    lines += read_acl_file(settings.acl_file) if settings.acl_file else []
    channels = [
        restriction.value()
        for restriction in settings.restrictions
        if restriction.name == "acl-pubsub-default"
    ]
    users: dict[str, User] = {}
    for line in lines:
        user = _user_of(line, knows, channels[-1:])
        if users.setdefault(user.name, user) is not user:
            raise line.error("an earlier line defines this user; put all its rules in one line")
        if len(users) > USERS_MAX:
            raise line.error(f"at most {USERS_MAX:,} users are allowed")
    if DEFAULT in users and _restricts_nothing(users[DEFAULT], settings.password):
        del users[DEFAULT]
    return users


def has_user_lines(settings: Settings) -> bool:
    """Whether a `user` line defines or restricts anybody. Raises ConfigError."""
    users = (
        _user_of(restriction, knows_all, ())
        for restriction in settings.restrictions
        if restriction.name == "user"
    )
    return any(
        user.name != DEFAULT or not _restricts_nothing(user, settings.password) for user in users
    )


def _user_of(line: Directive, knows: Knows, initial: Sequence[str]) -> User:
    if line.name != "user" or not line.words or NO_NAME.search(line.words[0]):
        raise line.error("expected `user NAME RULE ...`")
    user = User(line.words[0], "\n".join(initial))
    try:
        rules = merged([word for word in line.words[1:] if word.lower() != ALL_DATABASES])
    except CommandError:
        raise line.error("a parenthesis is not closed") from None
    for number, rule in enumerate(rules, 1):
        if rule == "#":
            raise line.error("put comments on lines of their own")
        if rule.startswith(">") and is_placeholder(rule[1:]):
            raise line.error(f"rule {number} has empty quotes or {UNEXPANDED}; write the password")
        if wrong := user.attempt(rule, knows):
            # A password that has lost its > looks like any other mistake.
            shown = f" ({rule:.100})" if rule[0] in "+-" else ""
            raise line.error(f"rule {number}{shown} is wrong: {wrong}")
        for again in initial if rule.lower() == "reset" else ():
            user.change(again, knows)
    try:
        user.check_size()
    except CommandError as error:
        raise line.error(str(error)) from None
    return user


def _restricts_nothing(default: User, password: str | None) -> bool:
    """Whether `default` is what CONFIG REWRITE and ACL SAVE write when nobody has changed it.

    Such a line must not open a node whose cluster has since disabled that user.
    """
    has_usual_login = default.has_no_password or password is not None  # which overrides the line's
    return default.is_on and default.allows_all and has_usual_login
