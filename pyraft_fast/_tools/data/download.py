"""Writes downloaded files, and describes backups to the operator.

A download goes to a temporary file first, so that a failure leaves an earlier backup of the same
name intact. Only the owner may read the files, since they hold all of the cluster's data.
"""

import contextlib
import os
import time
from collections import Counter
from collections.abc import Iterable, Iterator

from pyraft_fast._output.progress import size_of
from pyraft_fast._server.store_names import is_machine_title
from pyraft_fast._storage.disk import OsDisk, failing, replacing_file
from pyraft_fast._storage.snapshot import Meta, read_items, verify_snapshot
from pyraft_fast._store.agreement import MACHINES
from pyraft_fast._store.codes import ABSENT, DATABASE, KEYLESS
from pyraft_fast._store.kinds import read_kinds, split_store_name
from pyraft_fast._tools.data.timeline import wall_ms_of


@contextlib.contextmanager
def replacing(path: str, pieces: Iterable[bytes]) -> Iterator[str]:
    """Write a temporary file and yield its path. It becomes `path` if the block succeeds."""
    with failing("write", path), replacing_file(OsDisk(mode=0o600), path, pieces) as temporary:
        yield temporary


def write_file(path: str, pieces: Iterable[bytes]) -> Meta:
    """Write, verify and atomically rename a backup, and return its header."""
    with replacing(path, pieces) as temporary:
        return verify_snapshot(temporary)


def shown(path: str, meta: Meta, contents: str = "the data") -> str:
    """Describe a verified backup file in one line."""
    return describe(meta, os.path.getsize(path), contents)


def describe(meta: Meta, size_bytes: int, contents: str = "the data") -> str:
    """Describe a verified backup in one line."""
    stamp = time.strftime("%Y-%m-%d %H:%M:%S", time.gmtime(wall_ms_of(meta) / 1000))
    return f"{contents} as of {stamp} UTC, {size_of(size_bytes)}; all checksums match"


def count_contents(path: str) -> str:
    """Say how many keys and items of machines a backup has, counted as `status` counts them.

    The count in the file's header would not do, since it includes the node's own bookkeeping.
    """
    # Count by store. A store's *title* is a database's number, a machine's name for its single
    # fields, or a name such as "orders.items" for one of its dicts. Only dicts have items.
    counts: Counter[int | str] = Counter()
    title: int | str = 0
    # Timers are stored like dicts, but do not count as items. From level 10 on, the catalog (the
    # store MACHINES) says which fields hold them. In older backups we cannot tell.
    timers: set[str] = set()
    for key, code, value, _ in read_items(path):
        if code == DATABASE:
            title = key
        elif code != ABSENT and code not in KEYLESS:
            counts[title] += 1
            if title == MACHINES and (kinds := read_kinds(value).kinds) is not None:
                timers.update(f"{key}.{field}" for field in kinds.timers)

    keys = sum(count for title, count in counts.items() if isinstance(title, int))
    titles = [title for title in counts if isinstance(title, str) and is_machine_title(title)]
    items = sum(
        counts[title] for title in titles if split_store_name(title)[1] and title not in timers
    )
    text = f"{keys:,} key{'s' * (keys != 1)}"
    if machines := ", ".join(sorted({split_store_name(title)[0] for title in titles})):
        text += f", {items:,} item{'s' * (items != 1)} of machines ({machines})"
    return text
