"""Describes the slowest recent commands.

SLOWLOG GET shows other clients' arguments. The page may be on a wall, so it shows only each
command's name, and its first key if the user may read that.
"""

from collections.abc import Iterable

from pyraft_fast._commands.acl.catalogue import Catalogue
from pyraft_fast._commands.acl.user import User
from pyraft_fast._commands.envelope import split_envelope
from pyraft_fast._commands.spec import CommandSpec
from pyraft_fast._output.redaction import SECRET_NAME
from pyraft_fast._server.clients.browsing.keys import may_read
from pyraft_fast._server.clients.browsing.values import name_of
from pyraft_fast._server.clients.slow_log import LENGTH_MAX, SlowLogEntry
from pyraft_fast._store.agreement import unpinned
from pyraft_fast.errors import CommandError


def rows_of(
    entries: Iterable[SlowLogEntry], catalogue: Catalogue, user: User | None
) -> list[dict[str, object]]:
    """List entries of the slow log as `user` may see them."""
    rows: list[dict[str, object]] = []
    for entry in entries:
        name, *arguments = split_envelope(entry.words)[1]
        words = [unpinned(name.lower()), *arguments]
        spec = catalogue.find(words)
        key = ""
        if spec is not None and user is not None and catalogue.fits(words):
            key = _key(spec, words, user)
        rows.append(
            {
                "name": name_of(words[0]) if spec is None else spec.name.replace("|", " "),
                "key": key,
                "ms": entry.took_us / 1000,
                "when": entry.seconds,
            }
        )
    return rows


def _key(spec: CommandSpec, words: list[str], user: User) -> str:
    """Return a command's first key, or "" if it has none that the user may see."""
    # For ACL rules, a machine's name is its key. A program's key may be a `session_token`.
    if spec.machine or SECRET_NAME.search(spec.docs.syntax):
        return ""
    try:
        keys = spec.keys_in(words)
    except CommandError:  # the slow log has left out some words
        return ""
    key = keys[0][0] if keys else ""
    # The slow log cuts long words, and the rules cannot judge a part of a key.
    return name_of(key) if 0 < len(key) <= LENGTH_MAX and may_read(user, key) else ""
