"""One user: passwords, and rules for the allowed commands, keys and channels.

Rules and error messages are those of `ACL SETUSER` in Redis 7. The last matching command rule wins,
and overridden rules are dropped. A user can therefore be stored as a short text that means the same
on every node.

Selectors are additional sets of rules. A command is allowed if a single set allows all of it.
"""

import hashlib
import hmac
import re
from collections.abc import Callable, Iterable
from typing import Any, Final, NamedTuple

from pyraft_fast._base.limits import USER_CHARS_MAX
from pyraft_fast._commands.acl.permissions import BOTH, CHANGES, READS
from pyraft_fast._commands.spec import SPECS, CommandSpec, built_in
from pyraft_fast._store.words import Words, glob, raw, text
from pyraft_fast.errors import CommandError

ALL: Final = "@all"
HASH: Final = re.compile("[0-9a-f]{64}")
BLANKS: Final = re.compile(r"\s+", re.ASCII)
SPECIAL: Final = re.compile(r"[*?\[\\]")  # glob metacharacters
NO_NAME: Final = re.compile(r"[\s\0]", re.ASCII)  # not allowed in patterns and user names

SYNTAX: Final = "Syntax error"
UNKNOWN: Final = "Unknown command or category name in ACL"
NO_FIRST_WORD: Final = "Allowing first-arg of a subcommand is not supported"
NO_PASSWORD: Final = "The password you are trying to remove from the user does not exist"
BAD_HASH: Final = (
    "The password hash must be exactly 64 characters and contain only lowercase hexadecimal "
    "characters"
)
MORE_KEYS: Final = (
    "Adding a pattern after the * pattern (or the 'allkeys' flag) is not valid and does not have "
    "any effect. Try 'resetkeys' to start with an empty list of patterns"
)
MORE_CHANNELS: Final = (
    "Adding a pattern after the * pattern (or the 'allchannels' flag) is not valid and does not "
    "have any effect. Try 'resetchannels' to start with an empty list of channels"
)

COMMAND, KEY, CHANNEL = 1, 2, 3  # reasons for a denial; the highest one is reported
OPTION: Final = 4  # a SORT option that reads keys by pattern
Fits = Callable[[str], bool]
Knows = Callable[[str, str], str]  # validates a rule's sign and name; returns an error or ""


class Denial(NamedTuple):
    """The reason why a command is refused."""

    about: int
    place: int  # the index among the command's keys or channels
    name: str  # the command, key or channel


def knows_all(sign: str, name: str) -> str:
    """Accept any name. Used for rules that have already been validated."""
    return ""


def key_text(key: object) -> str:
    """The name by which patterns judge a key. A handler may also use bytes, numbers and enums."""
    if isinstance(key, str):
        return str.__str__(key)
    return text(key) if isinstance(key, bytes) else str(key)


class Rules:
    """One set of rules."""

    __slots__ = ("_fits", "_verdicts", "channels", "commands", "keys")

    def __init__(self) -> None:
        self.commands: dict[str, bool] = {ALL: False}
        self.keys: dict[str, str] | None = {}  # the access for each pattern; None: all keys
        self.channels: dict[str, None] | None = {}
        self._fits: dict[str, Fits] = {}
        self._verdicts: dict[str, bool] = {}

    @property
    def allows_all(self) -> bool:
        """Whether these rules restrict nothing."""
        return self.keys is None and self.channels is None and self.commands == {ALL: True}

    # Rules

    def change(self, rule: str, knows: Knows) -> str:
        """Apply a rule. If it is invalid, change nothing and return the reason."""
        low = rule.lower()
        if low in ("allkeys", "~*"):
            self.keys = None
        elif low == "resetkeys":
            self.keys = {}
        elif low in ("allchannels", "&*"):
            self.channels = None
        elif low == "resetchannels":
            self.channels = {}
        elif low in ("allcommands", "+@all", "nocommands", "-@all"):
            self.commands = {ALL: low in ("allcommands", "+@all")}
        elif rule[:1] in ("~", "%"):
            return self._add_keys(rule)
        elif rule[:1] == "&":
            if self.channels is None:
                return MORE_CHANNELS
            if NO_NAME.search(rule):
                return SYNTAX
            self.channels[rule[1:]] = None
        elif rule[:1] in ("+", "-"):
            wrong = knows(rule[0], low[1:])
            if wrong:
                return wrong
            self._add_command(low[1:], rule[0] == "+")
        else:
            return SYNTAX
        return ""

    def _add_keys(self, rule: str) -> str:
        if self.keys is None:
            return MORE_KEYS
        letters, _, pattern = rule[1:].partition("~") if rule[0] == "%" else (BOTH, "", rule[1:])
        access = "".join(sorted(letters.upper()))
        if access not in (READS, CHANGES, BOTH) or NO_NAME.search(pattern):
            return SYNTAX
        self.keys[pattern] = "".join(sorted({*self.keys.get(pattern, ""), *access}))
        return ""

    def _add_command(self, name: str, is_allowed: bool) -> None:
        """Append a command rule and drop those that it overrides."""
        inside = f"{name}|"
        self.commands = {
            other: rule
            for other, rule in self.commands.items()
            if other != name and not other.startswith(inside)
        }
        self.commands[name] = is_allowed

    def shown_keys(self) -> str:
        """As in ACL LIST."""
        if self.keys is None:
            return "~*"
        return " ".join(
            f"~{pattern}" if access == BOTH else f"%{access}~{pattern}"
            for pattern, access in self.keys.items()
        )

    def shown_channels(self) -> str:
        """As in ACL GETUSER."""
        return "&*" if self.channels is None else " ".join(f"&{name}" for name in self.channels)

    def shown_commands(self) -> str:
        """As in ACL LIST."""
        return " ".join(f"{'-+'[rule]}{name}" for name, rule in self.commands.items())

    def __str__(self) -> str:
        """Rules that make the same set."""
        channels = "" if self.channels is None else "resetchannels"
        shown = self.shown_keys(), channels, self.shown_channels(), self.shown_commands()
        return " ".join(filter(None, shown))

    # Verdicts

    def denial(self, spec: CommandSpec, words: Words) -> Denial | None:
        """Return why this set refuses a command, or None if it allows it."""
        if not self.may_call(spec, words):
            return Denial(COMMAND, 0, spec.name)
        if self.keys is not None:
            if spec.permissions.has_any_key and not self.may_use_all(BOTH):
                return Denial(KEY, 0, "*")
            for at, (key, access) in enumerate(spec.keys_in(words)):
                if not self._may_use(key, access):
                    return Denial(KEY, at, key)
        if self.channels is not None and spec.permissions.channels is not None:
            for at, channel in enumerate(map(str, words[spec.permissions.channels])):
                if not self.may_subscribe(channel, spec.name == "psubscribe"):
                    return Denial(CHANNEL, at, channel)
        return None

    def may_call(self, spec: CommandSpec, words: Words) -> bool:
        """Whether the rules for commands allow a call."""
        if spec.admission.before_auth:
            return True
        if not spec.parent and len(words) > 1:
            first = f"{spec.name}|{str(words[1]).lower()}"  # a rule may allow this word alone
            if first in self.commands:
                return self._judge(spec, first)
        verdict = self._verdicts.get(spec.name)
        if verdict is None:
            verdict = self._verdicts[spec.name] = self._judge(spec, spec.name)
        return verdict

    def may_run(self, spec: CommandSpec) -> bool:
        """Whether a command is allowed, leaving its arguments aside."""
        return self._judge(spec, spec.name)

    def fits_for(self, access: str) -> list[Fits] | None:
        """Return matchers for the keys that permit this access, or None if all keys do."""
        if self.keys is None:
            return None
        return [
            self._test_of(pattern) for pattern, allowed in self.keys.items() if access in allowed
        ]

    def _judge(self, spec: CommandSpec, first: str) -> bool:
        for rule, is_allowed in reversed(self.commands.items()):
            if rule in (ALL, spec.name, spec.parent, first) or (
                rule[0] == "@" and rule[1:] in spec.categories
            ):
                return is_allowed
        return False

    def may_use_all(self, access: str) -> bool:
        """Whether every key permits this access."""
        return self.keys is None or access in self.keys.get("*", "")

    def _may_use(self, key: str, access: str) -> bool:
        return any(
            access in allowed and self._does_fit(pattern, key)
            for pattern, allowed in (self.keys or {}).items()
        )

    def may_subscribe(self, channel: str, is_pattern: bool) -> bool:
        """Whether a channel is allowed. A pattern must equal one of the allowed patterns."""
        if self.channels is None:
            return True
        if is_pattern:
            return channel in self.channels
        return any(self._does_fit(pattern, channel) for pattern in self.channels)

    def _does_fit(self, pattern: str, name: str) -> bool:
        return self._test_of(pattern)(name)

    def _test_of(self, pattern: str) -> Fits:
        fits = self._fits.get(pattern)
        if fits is None:
            fits = self._fits[pattern] = _test(pattern)
        return fits


def _test(pattern: str) -> Fits:
    """Compile a pattern, with a fast path for plain prefixes."""
    start = pattern[:-1]
    if pattern[-1:] == "*" and start.isascii() and not SPECIAL.search(start):
        return lambda name: name.startswith(start)
    fits = glob(pattern)

    def test(name: str) -> bool:
        try:
            return fits(name)
        except CommandError:  # it would take too long
            return False

    return test


def hash_of(password: str) -> str:
    """Hash a password as Redis does."""
    return hashlib.sha256(raw(password)).hexdigest()


def hashed(rule: str) -> str:
    """Replace the password in a rule with its hash."""
    if rule[:1] == ">":
        return "#" + hash_of(rule[1:])
    return "!" + hash_of(rule[1:]) if rule[:1] == "<" else rule


def changes_passwords(rule: str) -> bool:
    """Whether a rule adds or removes passwords, or the need for one."""
    return rule.startswith((">", "<", "#", "!")) or rule.lower() in ("nopass", "resetpass", "reset")


def merged(rules: list[str]) -> list[str]:
    """Join the words of each selector into one rule. Raises CommandError if one is not closed.

    Redis silently drops an unclosed selector when another one begins.
    """
    found: list[str] = []
    inside: list[str] = []
    for rule in rules:
        if rule[:1] == "(" and rule[-1] != ")":
            if inside:
                break
            inside = [rule]
        elif inside:
            inside.append(rule)
        else:
            found.append(rule)
        if inside and rule[-1:] == ")":
            found.append(" ".join(inside))
            inside = []
    if inside:
        raise CommandError(f"Unmatched parenthesis in acl selector starting at '{inside[0]}'.")
    return found


class User:
    """A user, new or parsed from `encode`. Instances are shared, so change only a fresh copy."""

    __slots__ = (
        "_visible", "has_no_password", "is_on", "name", "own", "passwords", "payload", "plans",
        "selectors", "signature",
    )  # fmt: skip

    def __init__(self, name: str, text: str = "") -> None:
        self.name = name
        self.plans: Any = None  # cached fast checks; see `plans`
        self.signature = ""  # cached; see `run_as`
        self._visible: list[Fits] | None = None  # cached; see `may_see`
        self._clear()
        self.payload = ""
        for rule in text.split("\n") if text else ():
            self.change(rule, knows_all)

    def _clear(self) -> None:
        self.is_on = self.has_no_password = False
        self.payload = "sanitize-payload"  # a flag that Redis shows, and that does nothing here
        self.passwords: dict[str, None] = {}
        self.own = Rules()
        self.selectors: list[Rules] = []

    def encode(self) -> str:
        """Serialize the user as one rule per line. Patterns cannot contain newlines."""
        passwords = [f"#{password}" for password in self.passwords]
        selectors = [f"({rules})" for rules in self.selectors]
        return "\n".join([*self.flags, *passwords, *str(self.own).split(" "), *selectors])

    def __str__(self) -> str:
        """As in ACL LIST."""
        return " ".join(["user", self.name, *self.encode().split("\n")])

    @property
    def flags(self) -> list[str]:
        """As in ACL GETUSER."""
        flags = ["on" if self.is_on else "off", "nopass" * self.has_no_password, self.payload]
        return [flag for flag in flags if flag]

    @property
    def allows_all(self) -> bool:
        """Whether this user is unrestricted."""
        return self.own.allows_all

    @property
    def may_see_all_data(self) -> bool:
        """Whether the user may read every key, one by one or in a backup."""
        calls = ["get", "*"], ["raft.backup"]
        return any(self.may_read_all(built_in(words), words) for words in calls)

    def change(self, rule: str, knows: Knows) -> None:
        """Apply a rule. If it is invalid, change nothing and raise CommandError."""
        wrong = self.attempt(rule, knows)
        if wrong:
            raise CommandError(f"Error in ACL SETUSER modifier '{rule[:1024]}': {wrong}")

    def attempt(self, rule: str, knows: Knows) -> str:
        """Apply a rule. If it is invalid, change nothing and return the reason."""
        low, first = rule.lower(), rule[:1]
        if not rule:
            return ""
        if low in ("on", "off"):
            self.is_on = low == "on"
        elif low in ("nopass", "resetpass"):
            self.has_no_password = low == "nopass"
            self.passwords = {}
        elif low in ("sanitize-payload", "skip-sanitize-payload"):
            self.payload = low
        elif low == "clearselectors":
            self.selectors = []
        elif low == "reset":
            self._clear()
        elif first in (">", "<", "#", "!"):
            return self._change_password(hashed(rule))
        elif first == "(" and rule[-1] == ")":
            return self._add_selector(filter(None, BLANKS.split(rule[1:-1])), knows)
        else:
            return self.own.change(rule, knows)
        return ""

    def _change_password(self, rule: str) -> str:
        if not HASH.fullmatch(rule[1:]):
            return BAD_HASH
        if rule[0] == "#":
            self.passwords[rule[1:]] = None
            self.has_no_password = False
        elif rule[1:] not in self.passwords:
            return NO_PASSWORD
        else:
            del self.passwords[rule[1:]]
        return ""

    def _add_selector(self, rules: Iterable[str], knows: Knows) -> str:
        selector = Rules()
        for rule in rules:
            wrong = selector.change(rule, knows)
            if wrong:
                return wrong
        self.selectors.append(selector)
        return ""

    def check_size(self) -> None:
        """Raise CommandError if the user's rules are too long."""
        if len(self.encode()) > USER_CHARS_MAX:
            raise CommandError(f"a user's rules may have at most {USER_CHARS_MAX:,} characters")

    # Verdicts

    def accepts(self, password: str) -> bool:
        """Whether this password authenticates the user."""
        given, is_known = hash_of(password), False
        for known in self.passwords:
            is_known |= hmac.compare_digest(known, given)
        return self.is_on and (is_known or self.has_no_password)

    def denial(self, spec: CommandSpec, words: Words) -> Denial | None:
        """Return why a command is refused, taken from the set that came closest to allowing it."""
        worst = self.own.denial(spec, words)
        for rules in self.selectors:
            if worst is None:
                break
            found = rules.denial(spec, words)
            worst = None if found is None else max(worst, found, key=lambda one: one[:2])
        return worst

    def sets_for(self, spec: CommandSpec, words: Words) -> list[Rules]:
        """The sets of rules that allow a command, leaving its keys and channels aside."""
        return [rules for rules in (self.own, *self.selectors) if rules.may_call(spec, words)]

    def may_see(self, key: object) -> bool:
        """Whether the user may be told that a key has changed.

        A selector that allows only the program's commands does not count. Its keys are theirs.
        """
        if self._visible is None:
            self._visible = []
            for rules in (self.own, *self.selectors):
                if any(map(rules.may_run, SPECS.values())):
                    tests = rules.fits_for(READS)
                    self._visible += [lambda name: True] if tests is None else tests
        name = key_text(key)
        return any(fits(name) for fits in self._visible)

    def may_read_all(self, spec: CommandSpec, words: Words) -> bool:
        """Whether a single set of rules allows both the command and reading every key."""
        sets = (self.own, *self.selectors)
        return any(
            selector.may_use_all(READS) and selector.denial(spec, words) is None
            for selector in sets
        )

    def may_subscribe(self, channel: str, is_pattern: bool) -> bool:
        """Whether any set of rules allows subscribing to this channel or pattern."""
        return any(
            selector.may_subscribe(channel, is_pattern) for selector in (self.own, *self.selectors)
        )
