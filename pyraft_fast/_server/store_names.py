"""Tells the named stores of machines from the node's own."""

from pyraft_fast._commands.data.once import ANSWERS, HASHES, SESSIONS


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
