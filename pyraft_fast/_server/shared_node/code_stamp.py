"""Detects that a new worker has another release of the program than the node's owner.

A server starts new workers after a deployment, but also to replace one that has died. Only in the
first case should the node move, and nothing tells us which case it is. So we compare files, by
inode, size and modification time.

A `CodeStamp` lists the modules that a process has imported. That is enough for an owner that is a
worker, since a reload ends it anyway. A dedicated process outlives reloads, and would keep an old
`.env` or settings file forever. So it also records the files that it reads, in `LoadedFiles`.
"""

import contextlib
import os
import stat
import sys
import threading
import time
from collections.abc import Callable, Iterator, Sequence
from functools import cache, wraps
from itertools import islice
from pathlib import Path
from typing import Any, Final, NamedTuple

from pyraft_fast._commands.fingerprint import LIBRARY_FOLDERS
from pyraft_fast._server.shared_node.pinned_folder import PINS_PREFIX
from pyraft_fast._storage.names import is_node_file

SYSTEM_FOLDERS: Final = ("/proc/", "/sys/", "/dev/")
LOADED_FILES_MAX: Final = 50_000  # further ones are not watched
LATER_FILES_MAX: Final = 5_000  # the same for files that are read after the import
WRITING: Final = os.O_WRONLY | os.O_RDWR
# An import may look for an optional file with these functions. They raise no audit event, so
# `noting_searches` wraps them.
EXISTENCE_TESTS: Final = (
    (os.path, "exists"),
    (os.path, "isfile"),
    (Path, "exists"),
    (Path, "is_file"),
)


class CodeStamp(NamedTuple):
    """The version of each module's file, by module name. `taken_at` is a monotonic time."""

    files: dict[str, str]
    taken_at: float

    def replaces(self, other: CodeStamp) -> bool:
        """Whether this is a later stamp, and a module that both have was changed in between."""
        is_changed = any(other.files.get(name, file) != file for name, file in self.files.items())
        return is_changed and self.taken_at > other.taken_at


def module_globals() -> Iterator[tuple[str, dict[str, Any]]]:
    """The name and the variables of each imported module outside the standard library."""
    for name, module in sys.modules.copy().items():
        if name.partition(".")[0] not in sys.stdlib_module_names:
            with contextlib.suppress(AttributeError, TypeError):
                # An ordinary look at a lazy module would import it.
                yield name, object.__getattribute__(module, "__dict__")


def stamp_code() -> CodeStamp:
    """Describe the modules that this process has imported."""
    files = {}
    resolve = cache(os.path.realpath)
    for name, variables in module_globals():
        path = variables.get("__file__")
        if isinstance(path, str) and (version := _version_of(path)):
            # Include the folder, since two releases may share unchanged files as hard links.
            files[name] = f"{version} {resolve(os.path.dirname(path))}"
    return CodeStamp(files, time.monotonic())


def _version_of(path: str) -> str:
    """A text that changes with the file. It is empty unless there is a regular file."""
    try:
        status = os.stat(path)
    except OSError, ValueError:
        return ""
    if not stat.S_ISREG(status.st_mode):
        return ""
    return f"{status.st_ino} {status.st_size} {status.st_mtime_ns}"


def _watchable_path(file: object) -> str:
    """The absolute path in an audit event. It is "" for descriptors, bytecode and devices."""
    if not isinstance(file, (str, bytes, os.PathLike)):
        return ""
    try:
        path = os.path.abspath(os.fsdecode(file))
    except OSError:  # the working directory is gone
        return ""
    if f"/{PINS_PREFIX}" in path:
        # Every new worker rewrites this file of `pinned_folder`, which is no new release.
        return ""
    return "" if path.endswith(".pyc") or f"{path}/".startswith(SYSTEM_FOLDERS) else path


def _names_in(folder: str) -> set[str]:
    try:
        return set(os.listdir(folder)) - {"__pycache__"}
    except OSError, ValueError:
        return set()


class LoadedFiles:
    """Records the files on which this process depends, through an audit hook that stays for good.

    These are the modules that it runs, and the files that it reads. Missing files count too if the
    program's import looks for them, even with a pattern such as `settings/*.py`, because the next
    release may add them. Logs and caches must not count, so we ignore a file that the import
    writes, or that is first read and then written after the import.

    Create it in the thread that will import the program, and call `end_import` afterwards.
    The hook runs in any thread, so the methods iterate over copies of the records.
    """

    def __init__(self) -> None:
        self.importing_thread: int | None = threading.get_ident()
        self._began_at = time.monotonic()
        self._versions: dict[str, str] = {}  # by path; "" for a missing file

        # The same for files that are read outside the import. None marks one that we have
        # written after reading it. A write before the first read is not remembered.
        self._later_versions: dict[str, str | None] = {}
        # By folder that the import has listed: the names in it.
        self._listings: dict[str, set[str]] = {}
        self._written: set[str] = set()  # the paths that the import has opened for writing
        self._links: dict[str, str] = {}  # the targets of symbolic links

        # The arguments of the event "open" are the path, the mode and the flags.
        def on_event(event: str, arguments: tuple[Any, ...]) -> None:
            if event == "exec":
                self._on_exec(arguments[0])
            elif event == "open" and self.importing_thread == threading.get_ident():
                self._on_open(arguments[0], arguments[2])
            elif event == "open":
                self._on_later_open(arguments[0], arguments[2])
            elif event == "os.scandir" and self.importing_thread == threading.get_ident():
                self._on_scan(arguments[0])

        sys.addaudithook(on_event)
        sys.meta_path.append(self)

    def find_spec(self, name: str, path: Sequence[str] | None, target: object = None) -> None:
        """Note the places of a missing module. Python asks us after its own finders."""
        for folder in sys.path if path is None else path:
            stem = os.path.join(str(folder), name.rpartition(".")[2])
            self._add(f"{stem}.py")
            self._add(os.path.join(stem, "__init__.py"))

    @contextlib.contextmanager
    def noting_searches(self) -> Iterator[None]:
        """Note the files that this block finds missing, such as an optional `.env`."""
        with contextlib.ExitStack() as undo:
            for holder, name in EXISTENCE_TESTS:
                test = getattr(holder, name)
                setattr(holder, name, self._noting(test))
                undo.callback(setattr, holder, name, test)
            yield

    def _noting(self, test: Callable[..., bool]) -> Callable[..., bool]:
        """Wrap a function such as `os.path.exists`, so that it records missing paths."""

        @wraps(test)
        def noting(path: object, **options: object) -> bool:
            exists = test(path, **options)
            if not exists and self.importing_thread == threading.get_ident():
                self._on_open(path, os.O_RDONLY)
            return exists

        return noting

    @contextlib.contextmanager
    def outside_import(self) -> Iterator[None]:
        """Treat a block, such as the node's start, as if it came after the import."""
        thread = self.importing_thread
        if thread != threading.get_ident():
            yield
            return
        self.importing_thread = None
        try:
            yield
        finally:
            self.importing_thread = thread

    def end_import(self) -> None:
        self.importing_thread = None

    def _on_exec(self, code: object) -> None:
        path = getattr(code, "co_filename", "")
        if path.endswith(".py"):
            self._add(path)

    def _on_open(self, file: object, flags: int) -> None:
        path = _watchable_path(file)
        if path and flags & WRITING:
            self._written.add(path)
        elif path:
            self._add(path)

    def _on_later_open(self, file: object, flags: int) -> None:
        """Record a file that is opened outside the import. A command may read one, and cache it."""
        path = _watchable_path(file)
        # We know the node's own files by name, because the program's may be in the same folder.
        if not path or path in self._written or is_node_file(os.path.basename(path)):
            return
        if flags & WRITING:
            if path in self._later_versions:
                self._later_versions[path] = None
        elif path not in self._later_versions and len(self._later_versions) < LATER_FILES_MAX:
            # Another thread may have recorded the file since our test, and its record must stay.
            self._later_versions.setdefault(path, _version_of(path))

    def _on_scan(self, folder: object) -> None:
        path = _watchable_path(folder)
        if path and len(self._listings) < LOADED_FILES_MAX:
            self._listings.setdefault(path, _names_in(path))

    def _add(self, path: str) -> None:
        if path not in self._versions and len(self._versions) < LOADED_FILES_MAX:
            self._versions[path] = _version_of(path)

    def note_links(self) -> None:
        """Record the symbolic links in parent folders that lead to the imported files.

        Suppose `current` points to `releases/41`, and the program resolves that before it opens
        `releases/41/settings.toml`. A deployment moves the link, but changes no file that we know.
        Files in the standard library and in site-packages (LIBRARY_FOLDERS) are left out.
        """
        files = {
            Path(path) for path in self._versions.copy() if not path.startswith(LIBRARY_FOLDERS)
        }
        folders = {folder for file in files for folder in file.parents}
        targets = set(map(str, files | folders))

        for folder in folders:
            with contextlib.suppress(OSError), os.scandir(folder) as entries:
                for entry in islice(entries, LOADED_FILES_MAX):
                    if entry.is_symlink() and (target := os.path.realpath(entry)) in targets:
                        self._links[entry.path] = target

    def changed_for(self, stamp: CodeStamp) -> str:
        """Return a path that a worker would find changed, or "" if there is none.

        A worker that has started before this process cannot have newer files, and always gets "".
        """
        if stamp.taken_at < self._began_at:
            return ""

        for path, version in self._versions.copy().items():
            if path not in self._written and _version_of(path) != version:
                return path

        for link, target in self._links.copy().items():
            if os.path.realpath(link) != target:
                return link

        for path, later_version in self._later_versions.copy().items():
            # A file that is gone may be an upload that a task has dealt with.
            if later_version is not None and _version_of(path) not in (later_version, ""):
                return path

        for folder, names in self._listings.copy().items():
            for name in _names_in(folder) - names:
                if (path := os.path.join(folder, name)) not in self._written:
                    return path
        return ""
