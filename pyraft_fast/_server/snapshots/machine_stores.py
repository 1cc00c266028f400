"""Tells the stores of machines from the node's own, by their names."""

from pyraft_fast._commands.data.once import ANSWERS, HASHES, SESSIONS
from pyraft_fast._store.kinds import TASK_LOCK, split_store_name
from pyraft_fast._store.store import Store


def is_machine_title(store_name: str) -> bool:
    """Whether a store has a machine's live data, as opposed to the node's own bookkeeping.

    Names with "@" or ":" are ours, such as "@machines", or a migration's copy "orders.items@spare".
    The other three stores hold the replies that make clients' retries safe.
    """
    return (
        "@" not in store_name
        and ":" not in store_name
        and store_name not in (SESSIONS, ANSWERS, HASHES)
    )


def machines_with_data(store: Store) -> set[str]:
    """The program's machines that have stored anything besides our fields, which begin with "@"."""
    found = set()
    for other in store.databases.others():
        if isinstance(other.number, str) and is_machine_title(other.number):
            machine, table = split_store_name(other.number)
            if any(table or not name.startswith("@") for name in other.data):
                found.add(machine)
    return found - {TASK_LOCK}
