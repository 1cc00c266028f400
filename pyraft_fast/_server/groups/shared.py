"""The state that all groups share: the directory, users, functions and cluster-wide settings.

Group 0 applies each change and gives the result a version. Other groups adopt whole versions.
"""

from collections.abc import Callable
from functools import partial
from typing import Any, Final, cast

from msgspec import Struct

from pyraft_fast._base.serialization import packb, unpackb
from pyraft_fast._commands.acl import users
from pyraft_fast._commands.acl.entries import do_change
from pyraft_fast._commands.acl.users import users_of
from pyraft_fast._commands.admin import shared_settings
from pyraft_fast._commands.admin.host import AdminHost
from pyraft_fast._commands.lua.interface import do_function, libraries_of
from pyraft_fast._server.groups.state import ENTRY, Directory
from pyraft_fast._store.rules import SCRIPT_BUDGETS
from pyraft_fast._store.script_limits import BASE_STEPS
from pyraft_fast._store.store import Context, Store
from pyraft_fast._store.words import Words, option, raw, text
from pyraft_fast.errors import CommandError
from pyraft_fast.protocol.replies import Status

FUNCTION: Final = "function"
_STORES: Final = (users.STORE, shared_settings.STORE)


class SharedState(Struct):
    """One version of the shared state."""

    directory: Directory
    content: bytes
    script_steps: int = 0  # if it is set. Release 0.7 would fail on it in `content`


def content_of(store: Store) -> bytes:
    """Pack the users, settings and functions."""
    tables = [dict(store.databases.enter(name).data.pairs()) for name in _STORES]
    tables[_STORES.index(shared_settings.STORE)].pop(BASE_STEPS, None)
    return packb([*tables, store.libraries.dump()])


def adopt(node: Context, content: bytes) -> None:
    """Replace the users, settings and functions."""
    store: Store = node.store
    *tables, libraries = unpackb(content)
    for name, table in zip(_STORES, tables, strict=True):
        store.databases.change(name, ENTRY, partial(_replace, table))
    store.libraries.clear()
    for name, library in libraries.items():
        store.libraries.load(name, library)
    users_of(store).refresh()
    shared_settings.adopt(cast(AdminHost, node))


def adopt_script_steps(node: Context, steps: int) -> None:
    """A group that is below the level for this setting fetches it again once it has risen."""
    if steps and node.store.level >= SCRIPT_BUDGETS:
        words = [shared_settings.SHARE, {BASE_STEPS: str(steps)}]
        shared_settings.do_share(cast(AdminHost, node), words)


def _replace(table: dict[str, str], store: Store) -> None:
    store.flush()
    for name, value in table.items():
        store.put(name, value)


def close(store: Store) -> None:
    """Make an open `default` accept nobody. Only the entries of level 12 and below ask for this."""
    default = users_of(store).find(users.DEFAULT)
    if default is not None and default.has_no_password:
        users_of(store).change(users.DEFAULT, ["resetpass"])


def change(node: Context, words: Words) -> object:
    """Apply one of `CHANGES`. True stands for OK."""
    if words[0] not in CHANGES:
        raise CommandError("this is not a change to shared state")
    result = CHANGES[words[0]](node, words)
    return True if isinstance(result, Status) else result


def _change_functions(node: Context, words: Words) -> object:
    """Cluster clients send FUNCTION to every group, so repeating a change is not an error."""
    known, verb = node.store.libraries.known, option(words[1])
    names = {library.code: name for name, library in known.items()}
    if verb == "LOAD" and len(words) == 3 and words[2] in names:
        return names[words[2]]
    if verb == "DELETE" and len(words) == 3 and words[2] not in known:
        return True
    if verb == "RESTORE" and words[2:] and [option(word) for word in words[3:]] in ([], ["APPEND"]):
        codes = libraries_of(node.store, raw(str(words[2])), accepts_newer=False)
        if all(text(code) in names for code in codes):
            return True
    return do_function(node, words)


CHANGES: Final[dict[str, Callable[[Any, Any], Any]]] = {
    users.SET: do_change,
    users.DELETE: do_change,
    shared_settings.SHARE: shared_settings.do_share,
    FUNCTION: _change_functions,
}
