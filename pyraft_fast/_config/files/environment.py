"""Turns environment variables into settings.

Each directive of a configuration file has a variable, such as PYRAFT_FAST_MAXMEMORY_POLICY. It
counts as its flag: it overrides the file, and the command line overrides it. Any other variable
with our prefix is refused, because skipping PYRAFT_FAST_PASSWORD would leave the node open.
"""

import difflib
import re
from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any, Final

from pyraft_fast._config.files import redis_only
from pyraft_fast._config.files.directives import (
    OWN,
    RESTRICTIONS,
    STANDARD_OUTPUT,
    check_restriction,
    overridden_by,
    read_value,
)
from pyraft_fast._config.passwords import check_text, trim
from pyraft_fast._config.settings import SETTINGS
from pyraft_fast._config.syntax import Directive, directives_in
from pyraft_fast._config.templates import check_literal, is_placeholder
from pyraft_fast.errors import ConfigError

PREFIX: Final = "PYRAFT_FAST_"
# The directives, by their variables.
DIRECTIVES: Final = {
    PREFIX + directive.upper().replace("-", "_"): directive
    for directive in (*OWN, *RESTRICTIONS, "config", "cluster-secret")
}
# The names of their values: as in `OWN`, or in a node's arguments.
NAMES: Final = {
    **OWN,
    **dict.fromkeys(RESTRICTIONS, "restrictions"),
    "config": "raft_config",
    "cluster-secret": "cluster_secret",
}
SECRETS: Final = ("password", "tls_key_file_pass", "cluster_secret")
# A file may have many such lines, but an environment file has one line for each variable.
NUMBER: Final = re.compile(rf"(?:(?<=^{PREFIX}USER)|(?<=^{PREFIX}RENAME_COMMAND))_\d+$")
# The variables of our build and tests, of `import`, and those that we set for child processes.
NO_SETTINGS: Final = re.compile(
    rf"{PREFIX}(OBJECTS|OPT|PLAIN|POSIX|SANITIZE|TRACE|TEST_\w+|SOURCE_PASSWORD"
    r"|DEV_FOLDER|DEV_SOURCES|IN_TWIN|LAUNCHER)"
)
# For a service named pyraft-fast, Kubernetes sets PYRAFT_FAST_PORT=tcp://10.96.0.7:5010 in all pods
# of its namespace, and PYRAFT_FAST_TLS_PORT for one named pyraft-fast-tls. So do Docker's links.
LINK: Final = re.compile(
    r"""
      \w+_PORT=(tcp|udp|sctp)://
    | \w+_SERVICE_(HOST|PORT|PORT_\w+)=
    | \w+_PORT_\d+_(TCP|UDP|SCTP)(_[A-Z_]+)?=
    | \w+_NAME=/
    """,
    re.VERBOSE,
)
SWITCH_WORDS: Final = {
    **dict.fromkeys(("true", "on", "1"), "yes"),
    **dict.fromkeys(("false", "off", "0"), "no"),
}
TYPO_LIKENESS_MIN: Final = 0.8
GUESSES: Final = {
    "PASSWORD": "REQUIREPASS", "PASSWORD_FILE": "REQUIREPASS_FILE", "ID": "NODE_ID",
    "HOST": "ADDRESS", "ADDR": "ADDRESS", "DATA_DIR": "DIR", "ENSEMBLE": "MEMBERS",
    "PEERS": "MEMBERS", "NODES": "MEMBERS", "FOLDER": "DIR", "CONFIG_FILE": "CONFIG",
    "PASS": "REQUIREPASS", "SECRET": "CLUSTER_SECRET", "SECRET_FILE": "CLUSTER_SECRET_FILE",
    "TLS": "TLS_CERT_FILE", "PATH": "DIR", "INCLUDE": "CONFIG",
}  # fmt: skip


@dataclass
class Variables:
    """The settings in the environment. `sources` has the variable of each of the `values`."""

    values: dict[str, Any] = field(default_factory=dict)
    sources: dict[str, str] = field(default_factory=dict)
    restrictions: list[Directive] = field(default_factory=list)

    @property
    def used(self) -> list[str]:
        """The variables that take effect."""
        return sorted({*self.sources.values(), *(line.file for line in self.restrictions)})


def _directive_of(variable: str) -> str | None:
    return DIRECTIVES.get(NUMBER.sub("", variable))


def meant_for_a_node(environment: Mapping[str, str]) -> list[str]:
    """The variables that somebody has set for a node, even under a wrong name."""
    return [
        variable
        for variable in sorted(environment)
        if _normalized(variable).startswith(PREFIX)
        and not (NO_SETTINGS.fullmatch(variable) or _is_link(variable, environment))
    ]


def _is_link(variable: str, environment: Mapping[str, str]) -> bool:
    # Docker also passes on the linked container's own variables, as in PYRAFT_FAST_ENV_LANG.
    link, is_passed_on, _ = variable.partition("_ENV_")
    name = f"{link}_NAME" if is_passed_on else variable
    return LINK.match(f"{name}={environment.get(name, '')}") is not None


def given_in(environment: Mapping[str, str]) -> dict[str, str]:
    """The variables that give a setting, each with the name of its value."""
    return {
        variable: NAMES[directive]
        for variable in meant_for_a_node(environment)
        if (directive := _directive_of(variable))
    }


def _normalized(variable: str) -> str:
    return trim(variable).upper().replace("-", "_")


def refuse_unknown(environment: Mapping[str, str]) -> None:
    """Raise ConfigError with all variables that have our prefix, but would have no effect."""
    unknown = [name for name in meant_for_a_node(environment) if not _directive_of(name)]
    if unknown:
        raise ConfigError(" ".join(map(_describe_unknown, unknown)).removesuffix("."))


def _describe_unknown(variable: str) -> str:
    word = _normalized(variable).removeprefix(PREFIX)
    known = [name.removeprefix(PREFIX) for name in DIRECTIVES]
    close = difflib.get_close_matches(word, known, 1, TYPO_LIKENESS_MIN)
    if meant := GUESSES.get(word) or next(iter(close), ""):
        return f"{variable} is not a setting; did you mean {PREFIX}{meant}?"
    if redis_only.is_known(word.lower().replace("_", "-")):
        return f"{variable} is a setting of Redis that a node lacks; unset it."
    return f"{variable} is not a setting; unset it, or give it another prefix."


def read_variables(environment: Mapping[str, str], flags: Collection[str]) -> Variables:
    """Read the variables, without those that `flags` override. Raises ConfigError."""
    overridden = overridden_by(flags)
    if "addr" in flags:
        overridden.add("port")

    found = Variables()
    for variable, name in given_in(environment).items():
        if name in overridden:
            continue
        text = _text_of(variable, name, environment[variable])
        if name == "restrictions":
            found.restrictions += _read_restrictions(variable, text)
            continue
        for rival in overridden_by([name]) & found.sources.keys():
            raise ConfigError(
                f"{found.sources[rival]} and {variable} set the same thing; unset one"
            )
        found.values[name], found.sources[name] = _read(variable, name, text), variable
    return found


def _text_of(variable: str, name: str, given: str) -> str:
    text = trim(given)
    # An empty value usually comes from another variable that was not set. With the default in its
    # place, a node could start without its password, its data or its cluster.
    if not text:
        raise ConfigError(f"{variable} is set but empty; give it a value or unset it")
    try:
        check_literal(text)
    except ConfigError as error:
        may_be_real = name in SECRETS and not is_placeholder(text)
        advice = ". If that really is the secret, put it into a file" if may_be_real else ""
        raise ConfigError(f"{variable}: {error}{advice}") from None
    # Clients that get the same variable may send the white space around a password.
    return check_text(given, variable) if name in SECRETS else text


def _read(variable: str, name: str, text: str) -> Any:
    if name == "logfile" and text in STANDARD_OUTPUT:
        return None
    if name in SETTINGS and not SETTINGS[name].value:
        text = SWITCH_WORDS.get(text.lower(), text)
    try:
        return read_value(name, text)
    except ConfigError as error:
        raise ConfigError(f"{variable}: {error}") from None


def _read_restrictions(variable: str, text: str) -> list[Directive]:
    """Read a variable such as PYRAFT_FAST_USER. Each of its lines counts as a line of a file."""
    directive = _directive_of(variable)
    lines = [f"{directive} {line}" if line.strip() else "" for line in text.splitlines()]
    found = directives_in(variable, "\n".join(lines))
    for line in found:
        check_restriction(line)
        # Other servers take the name of a login from such a variable. Here it would close nothing.
        if line.name == "user" and len(line.words) < 2:
            raise line.error("give the user's rules too, as in `shop on >PASSWORD ~* +@all`")
    return found


def with_restrictions(filed: Sequence[Directive], variables: Variables) -> list[Directive]:
    """Add the variables' lines to a file's. They replace those for the same user or command."""

    def subject(line: Directive) -> tuple[str, str]:
        first = line.words[0] if line.words else ""
        return line.name, first if line.name == "user" else first.lower()

    replaced = {*map(subject, variables.restrictions)}
    return [line for line in filed if subject(line) not in replaced] + variables.restrictions
