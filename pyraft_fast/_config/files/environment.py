"""Turns environment variables into settings.

Each directive of a configuration file has a variable, such as PYRAFT_FAST_MAXMEMORY_POLICY. It
counts as its flag: it overrides the file, and the command line overrides it.
"""

import difflib
import re
from collections.abc import Collection, Mapping
from typing import Any, Final

from pyraft_fast._config.files.directives import OWN, PAIRS, read_value
from pyraft_fast._config.passwords import trim
from pyraft_fast._config.settings import SETTINGS
from pyraft_fast.errors import ConfigError

PREFIX: Final = "PYRAFT_FAST_"
# Variables for secrets: the setting that each provides, and the file that overrides it. Unlike the
# others, they also yield to a configuration file, as they did in earlier releases.
SECRETS: Final = {
    "PYRAFT_FAST_REQUIREPASS": ("password", "password_file"),
    "PYRAFT_FAST_TLS_KEY_FILE_PASS": ("tls_key_file_pass", "tls_key_pass_file"),
    "PYRAFT_FAST_CLUSTER_SECRET": ("cluster_secret", "cluster_secret_file"),
}
# All other variables, each with its name in `OWN` or in the parsed arguments.
VARIABLES: Final = {
    variable: name
    for directive, name in {**OWN, "config": "raft_config"}.items()
    if (variable := PREFIX + directive.upper().replace("-", "_")) not in SECRETS
}
# For a service named pyraft-fast, Kubernetes sets PYRAFT_FAST_PORT=tcp://10.96.0.7:5010 in all pods
# of its namespace, and PYRAFT_FAST_TLS_PORT for one named pyraft-fast-tls. So do Docker's links.
LINK_VALUE: Final = re.compile("(tcp|udp|sctp)://")
LINK_NAME: Final = re.compile(r"_SERVICE_(HOST|PORT)|_PORT_\d+_")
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
    "TLS": "TLS_CERT_FILE",
}  # fmt: skip


def given_in(environment: Mapping[str, str]) -> list[str]:
    """The names of those of `VARIABLES` that somebody has set on purpose."""
    return [
        variable
        for variable in VARIABLES
        if variable in environment and not _is_link(variable, environment[variable])
    ]


def _is_link(variable: str, text: str) -> bool:
    is_port = variable.endswith("_PORT") and LINK_VALUE.match(text)
    return bool(is_port or LINK_NAME.search(variable))


def read_variables(environment: Mapping[str, str], flags: Collection[str]) -> dict[str, Any]:
    """Return the values by name, without those that `flags` override. Raises ConfigError."""
    overridden = {*flags, *(name for pair in PAIRS if {*pair} & {*flags} for name in pair)}
    if "addr" in flags:
        overridden.add("port")

    values: dict[str, Any] = {}
    sources = {file: variable for variable, (_, file) in SECRETS.items() if variable in environment}
    for variable in given_in(environment):
        name = VARIABLES[variable]
        if name in overridden:
            continue
        if sources.setdefault(name, variable) != variable:
            raise ConfigError(f"{sources[name]} and {variable} set the same thing; unset one")
        values[name] = _read(variable, name, trim(environment[variable]))
    return values


def _read(variable: str, name: str, text: str) -> Any:
    # An empty value usually comes from another variable that was not set. With the default in its
    # place, a node could start without its password, its data or its cluster.
    if not text:
        raise ConfigError(f"{variable} is set but empty; give it a value or unset it")
    if name in SETTINGS and not SETTINGS[name].value:
        text = SWITCH_WORDS.get(text.lower(), text)
    try:
        return read_value(name, text)
    except ConfigError as error:
        raise ConfigError(f"{variable}: {error}") from None


def misspelt_in(environment: Mapping[str, str]) -> list[str]:
    """Return a warning for each unknown variable that looks as if it were meant to be ours."""
    known = [variable.removeprefix(PREFIX) for variable in (*VARIABLES, *SECRETS)]
    warnings = []
    for variable, text in sorted(environment.items()):
        word = variable.removeprefix(PREFIX)
        if word == variable or word in known or _is_link(variable, text):
            continue
        close = difflib.get_close_matches(word, known, 1, TYPO_LIKENESS_MIN)
        if meant := GUESSES.get(word) or next(iter(close), ""):
            warnings.append(f"{variable} is unknown, and is ignored; did you mean {PREFIX}{meant}?")
    return warnings
