"""Says what cannot be checked below level 13, where earlier releases hash handlers differently.

A handler stores the same data on a node of release 0.12 and on this one, but the two compute other
outcomes from that. Comparing them would blame a healthy node, so we leave them out:

- The outcome of an entry with a handler is neither recorded nor compared with a record.
- While the agreement has handlers, the digests are *paused*. The node reports the mode `off`, which
  earlier releases take for a confirmation. It holds no output, and saves no sums in snapshots.

The entry that ends the pause starts the sums anew, from a digest of all data. So a difference that
has arisen meanwhile shows up then, and is repaired like any other. All of this follows from the log
alone, and so happens alike on every node and in every replay.
"""

from pyraft_fast._native._keyspace import digest, digest_of_all, mix
from pyraft_fast._server.store_names import is_machine_title
from pyraft_fast._store.rules import HANDLER_OUTCOMES
from pyraft_fast._store.store import Store


def has_old_outcome(store: Store) -> bool:
    """Whether the entry that was just applied has an outcome that cannot be compared."""
    return store.outcome.has_handlers and store.level < HANDLER_OUTCOMES


def pauses_digests(store: Store) -> bool:
    """Whether the agreement allows such entries."""
    return store.level < HANDLER_OUTCOMES and bool(store.agreement.commands)


def digest_of_data(store: Store) -> int:
    """A digest of all that handlers can change: the databases, and the fields of machines."""
    total = 0
    for one in store.databases.all():
        # Nodes may lack each other's empty stores.
        if one.data and (isinstance(one.number, int) or is_machine_title(one.number)):
            total ^= mix(digest(one.number), digest_of_all(one.data))
    return total
