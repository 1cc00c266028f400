"""Settings that CONFIG SET changes for the whole cluster. They are replicated state.

An application sets them through any one connection of its pool, and relies on them on all others.
"""

from typing import Final

from pyraft_fast._commands.admin.host import AdminHost
from pyraft_fast._config.settings import SETTINGS
from pyraft_fast._store.script_limits import SHARED_SETTINGS
from pyraft_fast._store.store import Store
from pyraft_fast._store.words import Words

SHARED: Final = frozenset({"notify_events"})  # fields of `Settings`
STORE: Final = SHARED_SETTINGS
SHARE: Final = "config set"  # the name of the entry
# A key in the store, and the name for CONFIG; see `_server.clients.features.sentinel_events`.
SENTINEL_CLIENTS: Final = "sentinel-clients"


def has_sentinel_clients(store: Store) -> bool:
    """Whether a client has asked any node of the cluster for Sentinel's master."""
    databases = store.databases
    return STORE in databases and databases.enter(STORE).find(SENTINEL_CLIENTS) == "yes"


def do_share(node: AdminHost, words: Words) -> bool:
    """Entry `SHARE {field: text}`."""

    def put(store: Store) -> None:
        for name, text in words[1].items():
            store.put(name, text)

    node.store.databases.change(STORE, SHARE, put)
    adopt(node)
    return True


def adopt(node: AdminHost) -> None:
    """Let the cluster's values replace this node's own."""
    for name, text in node.store.databases.enter(STORE).data.pairs():
        if name not in SHARED:  # scripts read their limit from the store
            continue
        setattr(node.settings, name, SETTINGS[name].read(text))
        node.store.changes.choose_events(node.settings.notify_events)
