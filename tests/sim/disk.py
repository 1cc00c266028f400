"""An in-memory disk that tracks both what reads see and what survives a power loss.

Between two syncs of a file, each 512-byte sector may persist in any of its versions, independently
of the others. Until a folder is synced, any subset of its changes may persist. A machine can crash
before, during or after any operation (see `arm` and `crash_at`), and any operation can fail.

The simulator's machines use this disk, and so do the tests of the storage code.
"""

import errno
import os
from collections.abc import Callable
from dataclasses import dataclass
from random import Random
from typing import NamedTuple

from pyraft_fast._storage.disk import ENDLESS_BYTES, Stat, write_zeros
from pyraft_fast._storage.names import SEGMENT_ENDINGS
from tests.sim.loop import PowerLoss

SECTOR = 512
OPERATIONS = ("create", "write", "sync", "rename", "unlink", "sync folder")
READS = ("open", "read", "read", "size", "stat", "list", "free space")
BEFORE, DURING, AFTER = "before", "during", "after"
PHASES = (BEFORE, DURING, AFTER)
STRAY_LINE = b"WARNING cannot export metrics\n"


class File:
    """One file; `pending` are the writes since the last sync."""

    __slots__ = ("durable", "live", "pending")

    def __init__(self) -> None:
        self.live = bytearray()
        self.durable = bytearray()
        self.pending: list[tuple[int, bytes]] = []


class Trap(NamedTuple):
    """A point at which the process crashes, or the whole machine if `power` is set."""

    phase: str
    power: bool


@dataclass
class Failure:
    """An error for `times` calls in a row, after `countdown` - 1 that succeed."""

    countdown: int
    error: int
    times: int


class FakeDisk:
    """Implements `pyraft_fast._storage.disk.Disk` for one machine."""

    def __init__(
        self,
        seed: int = 0,
        capacity: int | None = None,
        count: Callable[[str], None] = lambda fault: None,
        ended: Callable[[str, Trap], None] = lambda operation, trap: None,
    ) -> None:
        self.random = Random(seed)
        self.count = count  # called when a fault strikes
        self.ended = ended  # called with the operation when a trap fires
        self.files: dict[str, File] = {}
        self.durable_names: dict[str, File] = {}
        self.changes: list[tuple[str, str, File]] = []  # (removed, added, file), unsynced
        self.open_files: dict[int, File] = {}
        self.next_fd = self._dropped_fd = 1000
        self.calls: list[str] = []  # each of OPERATIONS so far, with the path if it takes one
        self.capacity = capacity
        self.was_short = False  # free space was queried while the capacity was limited
        self.short_writes = 0.0  # the share of reads and writes that transfer only a part
        self.short_write_unit_bytes = SECTOR  # the kernel copies page by page
        self.stray_lines = 0  # how many of the next snapshots are damaged while they are written
        self.failures: dict[str, Failure] = {}
        self.traps: dict[str, list[int | Trap]] = {}
        self.crash_at: int | None = None  # the power fails when `steps` reaches this
        self.is_dead = False
        self.faults: list[tuple[str, str]] = []  # the (file, error) faults this node has seen
        self.rotten: list[str] = []  # files with a flipped bit

    @property
    def steps(self) -> int:
        """How many operations have changed something, or tried to."""
        return len(self.calls)

    # Faults

    def arm(self, operation: str, count: int, trap: Trap) -> None:
        """Crash at the `count`-th `operation` from now."""
        self.traps[operation] = [count, trap]

    def fail(self, operation: str, count: int = 1, error: int = errno.EIO, times: int = 1) -> None:
        """Make `times` calls of `operation` fail, starting with the `count`-th from now."""
        assert operation in OPERATIONS + READS
        self.failures[operation] = Failure(count, error, times)

    def disarm(self) -> None:
        """Stop injecting faults."""
        self.traps.clear()
        self.failures.clear()
        self.capacity = self.crash_at = None
        self.short_writes = 0.0
        self.stray_lines = 0

    def _fault(self, number: int, path: str) -> OSError:
        """Record a fault and return its error."""
        error = OSError(number, os.strerror(number))
        self.faults.append((path, error.strerror))
        return error

    def fill(self, room: int) -> None:
        """Leave space for only `room` more bytes."""
        self.capacity = self._used() + room

    def rot(self) -> str:
        """Corrupt one synced byte of one file. Return its location, or "" if there is none."""
        names = [name for name in sorted(self.files) if self.files[name].durable]
        if not names:
            return ""
        name = self.random.choice(names)
        file = self.files[name]
        end = len(bytes(file.durable).rstrip(b"\0")) or len(file.durable)
        offset = self.random.randrange(end)
        self.flip(name, offset, 1 << self.random.randrange(8))
        self.rotten.append(name)
        return f"{os.path.basename(name)} at {offset}"

    def flip(self, path: str, offset: int, mask: int) -> None:
        """Change one synced byte, both in the cache and on the platter."""
        file = self.files[path]
        file.durable[offset] ^= mask
        if offset < len(file.live):
            file.live[offset] ^= mask

    def write_stray_line(self, path: str) -> None:
        """If `stray_lines` says so, log into a new snapshot, as a thread of the program might."""
        if self.stray_lines:
            self.stray_lines -= 1
            file = self.files[path]
            offset = self.random.choice([0, self.random.randrange(len(file.live)), len(file.live)])
            self._store(file, STRAY_LINE, offset)
            self._harden(file)
            self.count("damaged snapshot")

    def zero_end(self, path: str, size: int) -> None:
        """Turn the last `size` bytes that were written to a segment into zeros."""
        file = self.files[path]
        end = len(bytes(file.live).rstrip(b"\0"))
        file.durable[end - size : end] = file.live[end - size : end] = bytes(size)

    def remove(self, ending: str) -> list[str]:
        """Delete the files with this ending, as a cleanup job does. Return their names."""
        gone = [name for name in sorted(self.files) if name.endswith(ending)]
        self.changes += [(name, "", self.files.pop(name)) for name in gone]
        return gone

    def drop_descriptors(self) -> None:
        """Close all files, as when the processes die but the machine stays up."""
        self.open_files.clear()
        self._dropped_fd = self.next_fd
        self.is_dead = False

    def lose_power(self) -> None:
        """Keep what is durable and an arbitrary part of the rest."""
        rng = self.random
        names = dict(self.durable_names)
        way = rng.random()
        for change in self.changes:
            if way < 0.3 or rng.random() < 0.5:
                _apply(names, *change)
        files: dict[int, File] = {id(file): file for file in self.files.values()}
        files.update((id(file), file) for file in names.values())
        for file in files.values():
            self._settle(file)
        self.files = names
        self.durable_names = dict(names)
        self.changes.clear()
        self.failures.clear()
        self.crash_at = None
        self.drop_descriptors()

    def _settle(self, file: File) -> None:
        """Decide which version of each unsynced sector is on the platter."""
        if not file.pending:
            file.live = bytearray(file.durable)
            return
        rng = self.random
        way = rng.random()
        versions: dict[int, list[bytes]] = {}
        seen = bytearray(file.durable)
        for offset, data in file.pending:
            end = offset + len(data)
            if len(seen) < end:
                seen.extend(bytes(end - len(seen)))
            seen[offset:end] = data
            for sector in range(offset // SECTOR, (end - 1) // SECTOR + 1):
                content = bytes(seen[sector * SECTOR : (sector + 1) * SECTOR])
                versions.setdefault(sector, []).append(content)
        file.pending.clear()
        durable = file.durable
        for sector, contents in versions.items():
            if way < 0.15:
                data = contents[-1]
            elif way < 0.3:
                continue
            else:
                data = rng.choice([b"", *contents])
            if data:
                begin = sector * SECTOR
                if len(durable) < begin:
                    durable.extend(bytes(begin - len(durable)))
                durable[begin : begin + len(data)] = data
        file.live = bytearray(durable)

    def copy(self) -> dict[str, bytes]:
        """Return the files' contents, like a backup taken while no process has them open."""
        return {name: bytes(file.live) for name, file in self.files.items()}

    def put_back(self, copy: dict[str, bytes]) -> None:
        """Empty the folder and restore a backup into it."""
        self.wipe()
        for name, data in copy.items():
            file = File()
            file.live, file.durable = bytearray(data), bytearray(data)
            self.files[name] = self.durable_names[name] = file

    def wipe(self) -> None:
        """Empty the folder."""
        self.files.clear()
        self.rotten.clear()
        self.durable_names.clear()
        self.changes.clear()

    def _trap(self, operation: str, name: str) -> Trap | None:
        """Return the trap that fires at this operation, if any."""
        if self.is_dead:
            raise PowerLoss
        self.calls.append(operation if operation in ("write", "sync") else f"{operation} {name}")
        if self.crash_at is not None and self.steps >= self.crash_at:
            self.arm(operation, 1, Trap(self.random.choice(PHASES), power=True))
        armed = self.traps.get(operation)
        if armed is None:
            return None
        armed[0] -= 1  # type: ignore[operator]
        if armed[0] > 0:  # type: ignore[operator]
            return None
        del self.traps[operation]
        trap = armed[1]
        assert isinstance(trap, Trap)
        self.is_dead = True
        self.ended(f"{trap.phase} a {operation} of {os.path.basename(name)}", trap)
        if trap.phase == BEFORE:
            raise PowerLoss
        return trap

    def _failure(self, operation: str, file: File | str) -> OSError | None:
        """Return the error with which this operation fails, if any."""
        failure = self.failures.get(operation)
        if failure is None:
            return None
        failure.countdown -= 1
        if failure.countdown > 0:
            return None
        failure.times -= 1
        if not failure.times:
            del self.failures[operation]
        self.count(f"failed {operation}")
        self.count("failed system call")
        return self._fault(failure.error, file if isinstance(file, str) else self._name(file))

    def _begin(self, operation: str, path: str) -> Trap | None:
        """Begin an operation on a folder. If it fails, it has no effect."""
        trap = self._trap(operation, path)
        if error := self._failure(operation, path):
            raise error
        return trap

    def _look(self, operation: str, file: File | str) -> None:
        """Begin an operation that changes nothing."""
        if self.is_dead:
            raise PowerLoss
        if self.failures and (error := self._failure(operation, file)):
            raise error

    def _file(self, fd: int) -> File:
        """Return an open file. Using a descriptor after closing it is a bug, not a fault."""
        if fd <= self._dropped_fd:
            raise OSError(errno.EBADF, os.strerror(errno.EBADF))
        assert fd in self.open_files, f"descriptor {fd} is closed"
        return self.open_files[fd]

    def _is_half(self, trap: Trap | None) -> bool:
        """Decide whether an interrupted operation has no effect."""
        return trap is not None and trap.phase == DURING and self.random.random() < 0.5

    # The interface

    def create(self, path: str) -> int:
        trap = self._begin("create", path)
        if path in self.files:
            raise FileExistsError(errno.EEXIST, "exists", path)
        if self.capacity is not None and self._used() >= self.capacity:
            self.count("full disk")
            raise self._fault(errno.ENOSPC, path)
        file = File()
        if not self._is_half(trap):
            self.files[path] = file
            self.changes.append(("", path, file))
        if trap is not None:
            raise PowerLoss
        return self._descriptor(file)

    def open(self, path: str, *, writable: bool = False) -> int:
        self._look("open", path)
        if path not in self.files:
            raise FileNotFoundError(errno.ENOENT, "no such file", path)
        return self._descriptor(self.files[path])

    def open_uncached(self, path: str) -> int:
        return self.open(path, writable=True)

    def _descriptor(self, file: File) -> int:
        self.next_fd += 1
        self.open_files[self.next_fd] = file
        return self.next_fd

    def close(self, fd: int) -> None:
        if fd > self._dropped_fd:
            assert self.open_files.pop(fd, None), f"descriptor {fd} is closed twice"

    def size(self, fd: int) -> int:
        self._look("size", self._file(fd))
        return len(self._file(fd).live)

    def stat(self, file: int | str) -> Stat:
        self._look("stat", file if isinstance(file, str) else "")
        found = self._file(file) if isinstance(file, int) else self.files.get(file)
        if found is None:
            raise FileNotFoundError(errno.ENOENT, os.strerror(errno.ENOENT), file)
        return Stat((0, id(found)), len(found.live))

    def pread(self, fd: int, size: int, offset: int) -> bytes:
        self._look("read", self.open_files.get(fd) or "")
        if self.short_writes and size > 1 and self.random.random() < self.short_writes:
            self.count("short read")
            size = self.random.randrange(1, size)
        return bytes(self._file(fd).live[offset : offset + size])

    def pwrite(self, fd: int, data: bytes | bytearray | memoryview, offset: int) -> int:
        trap = self._trap("write", self._name(self.open_files.get(fd)) if self.traps else "")
        file, chunk = self._file(fd), bytes(data)
        if error := self._failure("write", file):
            torn = self._torn(chunk, offset, self.short_write_unit_bytes)
            self._store(file, torn, offset)  # a part may be stored
            raise error
        if self.capacity is not None:
            chunk = self._fitting(file, chunk, offset)
        if self.short_writes and len(chunk) > 1 and self.random.random() < self.short_writes:
            whole = len(chunk)
            chunk = self._torn(chunk, offset, self.short_write_unit_bytes) or chunk
            if len(chunk) < whole:
                self.count("short writes")
        if trap is not None and trap.phase == DURING:
            chunk = self._torn(chunk, offset, SECTOR)
        self._store(file, chunk, offset)
        if trap is not None:
            raise PowerLoss
        return len(chunk)

    def allocate(self, fd: int, size_bytes: int) -> None:
        write_zeros(self, fd, 0, size_bytes)

    def _store(self, file: File, chunk: bytes, offset: int) -> None:
        live = file.live
        if len(live) < offset:
            live.extend(bytes(offset - len(live)))
        live[offset : offset + len(chunk)] = chunk
        if chunk:
            file.pending.append((offset, chunk))

    def _torn(self, chunk: bytes, offset: int, unit_bytes: int) -> bytes:
        """Return a prefix of a write, which ends at a multiple of `unit_bytes` in the file."""
        end = offset + self.random.randrange(len(chunk) + 1)
        return chunk[: max(0, end // unit_bytes * unit_bytes - offset)]

    def _used(self) -> int:
        return sum(len(file.live) for file in self.files.values())

    def _fitting(self, file: File, chunk: bytes, offset: int) -> bytes:
        capacity = self.capacity or 0
        grown = offset + len(chunk) - len(file.live)
        room = max(0, capacity - self._used())
        if grown <= room:
            return chunk
        self.count("full disk")
        fits = len(chunk) - (grown - room)
        if fits <= 0:
            raise self._fault(errno.ENOSPC, self._name(file))
        return chunk[:fits]

    def fdatasync(self, fd: int) -> None:
        trap = self._trap("sync", self._name(self.open_files.get(fd)) if self.traps else "")
        file = self._file(fd)
        if error := self._failure("sync", file):
            seen = bytearray(file.live)  # the kernel marks the pages clean and still serves them
            self._settle(file)
            file.live = seen
            raise error
        if not self._is_half(trap):
            self._harden(file)
        if trap is not None:
            raise PowerLoss

    def _harden(self, file: File) -> None:
        durable = file.durable
        for offset, data in file.pending:
            if len(durable) < offset:
                durable.extend(bytes(offset - len(durable)))
            durable[offset : offset + len(data)] = data
        file.pending.clear()
        if len(durable) < len(file.live):
            durable.extend(bytes(len(file.live) - len(durable)))

    def rename(self, old: str, new: str) -> None:
        trap = self._begin("rename", new)
        if old not in self.files:
            raise FileNotFoundError(errno.ENOENT, "no such file", old)
        if not self._is_half(trap):
            file = self.files.pop(old)
            self.files[new] = file
            self.changes.append((old, new, file))
        if trap is not None:
            raise PowerLoss

    def unlink(self, path: str) -> None:
        trap = self._begin("unlink", path)
        if path not in self.files:
            raise FileNotFoundError(errno.ENOENT, "no such file", path)
        if not self._is_half(trap):
            self.changes.append((path, "", self.files.pop(path)))
        if trap is not None:
            raise PowerLoss

    def fsync_dir(self, folder: str) -> None:
        trap = self._begin("sync folder", folder)
        if not self._is_half(trap):
            changes, self.changes = self.changes, []
            for removed, added, file in changes:
                if os.path.dirname(added or removed) == folder:
                    _apply(self.durable_names, removed, added, file)
                else:
                    self.changes.append((removed, added, file))
        if trap is not None:
            raise PowerLoss

    def listdir(self, folder: str) -> list[str]:
        self._look("list", folder)
        paths = map(os.path.split, [*self.files])  # a copy, because a test's thread may add one
        found = [name for parent, name in paths if parent == folder]
        self.random.shuffle(found)
        return found

    def free_bytes(self, folder: str) -> int:
        self._look("free space", folder)
        if self.capacity is None:
            return ENDLESS_BYTES
        self.was_short = True
        return max(0, self.capacity - self._used())

    def _name(self, file: File | None) -> str:
        return next((name for name, known in self.files.items() if known is file), "?")


def _apply(names: dict[str, File], removed: str, added: str, file: File) -> None:
    """Apply one change to a folder's names."""
    names.pop(removed, None)
    if added:
        names[added] = file


def is_of_log(path: str) -> bool:
    """Whether a file is a segment, or is to become one, or was one."""
    return any(ending in path for ending in SEGMENT_ENDINGS)
