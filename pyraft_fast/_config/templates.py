"""Recognizes values that were meant for a shell or a template engine, which has not seen them.

A shell removes quotes and replaces `${NAME}`. `docker run --env-file` and redis.conf do not, and
Kubernetes leaves `$(NAME)` alone if it has no such variable. Taken literally, such a value is a
password that anybody can guess, or a new and empty folder. The errors do not quote it.
"""

import os
import re
from typing import Final

from pyraft_fast.errors import ConfigError

QUOTED: Final = re.compile(r"""(?s)(["']).*\1|[\u201c\u201e\u2018].*[\u201c\u201d\u2019]""")
# The forms are narrow, because a generated password may have any of these characters.
PLACEHOLDER: Final = re.compile(
    r"""
      \$\{ [A-Za-z_][\w.]* (:?[-+?=][^}]*)? \}        # ${NAME} and ${NAME:-default}
    | \$\( [A-Z_][A-Z0-9_]+ \)                        # $(NAME)
    | ^ \$\( .+ \) $                                  # $(cat password)
    | (?<![^\s,/:]) \$ (?![AKE]+$)                    # not $KE, which names keyspace events,
      [A-Z_][A-Z0-9_]+ (?![^\s,/:.])                  # but $HOME/data
    | ^ \$?\{\{ .+ \}\} $ | \{\{ \s .+ \s \}\}        # {{ .Values.name }}
    """,
    re.VERBOSE,
)
UNEXPANDED: Final = "a placeholder like ${NAME} that nothing has replaced"


def is_placeholder(text: str) -> bool:
    """Whether the whole text is a placeholder, or a pair of quotes with at most one inside."""
    inner = text[1:-1] if QUOTED.fullmatch(text) else text
    return bool(text) and (not inner or PLACEHOLDER.fullmatch(inner) is not None)


def check_expanded(text: str) -> None:
    """Raise ConfigError if the text has a placeholder."""
    if PLACEHOLDER.search(text):
        raise ConfigError(f"the value has {UNEXPANDED}; write the value itself{_remains(text)}")


def check_literal(text: str) -> None:
    """Raise ConfigError if the value of a flag or a variable has quotes or a placeholder."""
    if QUOTED.fullmatch(text.strip()):
        raise ConfigError(
            f"the value still has its quotes, which only a shell removes; leave them out"
            f"{_remains(text)}"
        )
    check_expanded(text.strip())


def _remains(text: str) -> str:
    """Tell of a folder with this very name. Without its files, a corrected node would be empty."""
    if not os.path.isdir(text):
        return ""
    return f". An earlier start has made the folder {os.path.abspath(text)}; move its data first"
