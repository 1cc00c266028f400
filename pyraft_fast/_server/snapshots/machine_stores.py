"""Finds the machines that have data."""

from pyraft_fast._server.store_names import is_machine_title
from pyraft_fast._store.kinds import TASK_LOCK, split_store_name
from pyraft_fast._store.store import Store


def machines_with_data(store: Store) -> set[str]:
    """The program's machines that have stored anything besides our fields, which begin with "@"."""
    found = set()
    for other in store.databases.others():
        if isinstance(other.number, str) and is_machine_title(other.number):
            machine, table = split_store_name(other.number)
            if any(table or not name.startswith("@") for name in other.data):
                found.add(machine)
    return found - {TASK_LOCK}
