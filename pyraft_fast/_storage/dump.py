"""Prints a node's files as text, for troubleshooting.

A damaged file is shown up to its first bad byte. The last line then says what is wrong and where.
"""

from collections.abc import Iterator
from typing import Any

from pyraft_fast._native._entry import (
    HEADER_SIZE,
    KIND_COMMANDS,
    KIND_CONFIG,
    KIND_NOOP,
    KIND_RESET,
    decode_record,
    header,
)
from pyraft_fast._raft.membership import Membership
from pyraft_fast._storage import names, pyraft_files, snapshot
from pyraft_fast._storage.disk import OS_DISK, Disk, failing, read_file
from pyraft_fast._storage.inputs import starts_as_text
from pyraft_fast._storage.write_groups import (
    BrokenGroup,
    WriteGroup,
    claims_beyond,
    decode_head,
    parse_group,
)
from pyraft_fast.errors import DamagedFile, RaftException, StorageError, printable

_SHOWN_CHARACTERS = 200
_HEAD_BYTES = 4096
_NAMES = {
    KIND_NOOP: "noop",
    KIND_COMMANDS: "commands",
    KIND_CONFIG: "config",
    KIND_RESET: "reset",
}


def lines(path: str, disk: Disk = OS_DISK) -> Iterator[str]:
    """Yield the lines for a log segment, a snapshot, or a snapshot of the original pyraft.

    Raises StorageError if the file is unreadable or none of these. Damage does not raise; the
    output then ends with a line that starts with DAMAGED.
    """
    with failing("read", path):
        top = read_file(disk, path, _HEAD_BYTES)
    if starts_as_text(top, b"{"):
        return _pyraft_lines(path)
    if snapshot.MAGIC.encode() in top or path.endswith(names.SNAPSHOT):
        return _snapshot_lines(path, disk)
    if b"pyraft-fast log" in top or path.endswith(names.SEGMENT_ENDINGS):
        return _log_lines(path, disk)
    raise StorageError(f"{path} is neither a log nor a snapshot of this program")


def _log_lines(path: str, disk: Disk) -> Iterator[str]:
    with failing("read", path):
        data = read_file(disk, path)
    try:
        head, offset = decode_head(data)
    except StorageError as error:
        yield f"DAMAGED at 0: {error}"
        return

    identity = head.identity
    yield (
        f"log of node {identity.nid!r}, cluster {identity.cluster}, incarnation "
        f"{identity.incarnation}, segment {head.sequence}, first index {head.first_index}, "
        f"{head.size_bytes} bytes"
    )
    if len(data) != head.size_bytes:
        yield f"DAMAGED: the file has {len(data)} bytes"

    while (group := parse_group(data, head, offset)) is not None:
        if isinstance(group, BrokenGroup):
            claim = claims_beyond(data, head, offset)
            torn = group.blank and claim is None
            yield (
                f"{'TORN' if torn else 'DAMAGED'} at {offset}: {group.reason}"
                + (f"; a group at {claim} says it was synced" if claim is not None else "")
                + ("; cut off at the next start if no newer segment follows" if torn else "")
            )
            return
        yield from _group_lines(data, group)
        offset = group.end
    yield f"{offset:>10} end, {head.size_bytes - offset} bytes free"


def _group_lines(data: bytes, group: WriteGroup) -> Iterator[str]:
    state = group.state
    yield (
        f"{group.offset:>10} state term={state.term} vote={state.vote!r} commit={state.commit} "
        f"start={group.start} durable={group.durable_offset} records={len(group.records)}"
    )
    for offset, found in group.records:
        yield (
            f"{offset:>10} {_NAMES.get(found.kind, found.kind)} index={found.index} "
            f"term={found.term} time={found.time_ms} from={found.incarnation}/{found.start}/"
            f"{found.batch} count={found.count} bytes={found.length}"
        )
        record = data[offset : offset + found.length]
        try:
            for text in _content(record):
                yield f"{'':>12}{text}"
        except RaftException as error:
            yield f"{'':>12}cannot be decoded: {error}"


def _content(record: bytes) -> Iterator[str]:
    """Yield one line for each command or membership in a record."""
    kind = header(record).kind
    if kind == KIND_COMMANDS:
        for worker, words in decode_record(record):
            where = f"{worker}: " if worker >= 0 else f"database {-worker}: "
            yield one_line(" ".join(shown_word(word) for word in words), where)
    elif kind == KIND_CONFIG:
        membership = Membership.decode(record[HEADER_SIZE:])
        yield one_line(repr(membership))


def _snapshot_lines(path: str, disk: Disk) -> Iterator[str]:
    try:
        meta = snapshot.read_meta(path, disk)
        yield (
            f"snapshot of cluster {meta.cluster}: index {meta.index}, term {meta.term}, "
            f"time {meta.time_ms}, {meta.keys} keys"
        )
        yield f"membership {_membership(meta.membership)}"
        for incarnation, (start, batch) in sorted(meta.sessions.items()):
            yield f"session {incarnation}: start {start}, last batch {batch}"
        count = 0
        for item in snapshot.read_items(path, disk):
            deadline = "" if item.deadline_ms is None else f" until {abs(item.deadline_ms)}"
            yield one_line(f"{shown_word(item.key)} [{item.code}]{deadline} {item.value!r}")
            count += 1
        yield f"end, {count} keys, all checksums match"
    except DamagedFile as error:
        yield f"DAMAGED: {error}"


def _membership(data: bytes) -> str:
    try:
        return one_line(repr(Membership.decode(data)))
    except RaftException as error:
        return f"cannot be decoded: {error}"


def _pyraft_lines(path: str) -> Iterator[str]:
    found = pyraft_files.read(path)
    yield f"snapshot of the original pyraft, {len(found.items)} keys"
    for key, value in found.meta.items():
        yield one_line(f"{key} = {value!r}")
    for key, value in found.items.items():
        deadline = f" until {found.ttl[key]}" if key in found.ttl else ""
        yield one_line(f"{shown_word(key)}{deadline} {value!r}")


def shown_word(word: Any) -> str:
    """Format a word as it would be typed into redis-cli, or with `repr` if it is no text."""
    if not isinstance(word, str):
        return str(word) if isinstance(word, int | float) else printable(repr(word))
    if word and word.isprintable() and " " not in word:
        return word
    return f'"{printable(word.replace("\\", r"\\").replace('"', r"\""))}"'


def one_line(text: str, lead: str = "") -> str:
    """Escape a text, and shorten it if necessary, adding its full length."""
    text = printable(text)
    if len(text) <= _SHOWN_CHARACTERS:
        return lead + text
    return f"{lead}{text[:_SHOWN_CHARACTERS]}... ({len(text)} characters)"
