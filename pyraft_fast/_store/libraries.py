"""The Lua libraries that FUNCTION LOAD has added, and whose functions FCALL runs.

Any node may have to run a function, so libraries are replicated and stored in snapshots. This is
only the registry of their source and names; `_commands.lua` runs them.
"""

from dataclasses import dataclass
from functools import cached_property
from typing import Any, Final, NamedTuple

from pyraft_fast._base.limits import LIBRARIES_BYTES_MAX
from pyraft_fast._store.script_cache import sha_of
from pyraft_fast.errors import CommandError, StorageError


class Function(NamedTuple):
    """A function that a library registers."""

    name: str
    description: str | None
    flags: tuple[str, ...]


@dataclass
class Library:
    """A library's source, including its `#!lua name=...` line, and its functions."""

    name: str
    code: str
    functions: tuple[Function, ...] = ()

    @cached_property
    def script_name(self) -> str:
        """The name of the code for the interpreter, and in messages."""
        return f"library:{sha_of(self.code)}"


class Libraries:
    """All loaded libraries. Library names are case-sensitive; function names are not."""

    def __init__(self) -> None:
        self.known: Final[dict[str, Library]] = {}
        self._functions: dict[str, tuple[Library, Function]] = {}
        self.chars = 0  # of all their code

    @property
    def function_count(self) -> int:
        """The number of functions in all libraries."""
        return len(self._functions)

    def find(self, name: str) -> tuple[Library, Function] | None:
        """Look up a function and its library."""
        return self._functions.get(name.lower())

    def put(self, library: Library, replace: bool) -> None:
        """Add a library. Raises CommandError if a name is taken or there is no room."""
        old = self.known.get(library.name)
        if old is not None and not replace:
            raise CommandError(f"Library '{library.name}' already exists")
        for function in library.functions:
            found = self.find(function.name)
            if found is not None and found[0] is not old:
                raise CommandError(f"Function {function.name} already exists")
        size = self.chars + len(library.code) - (0 if old is None else len(old.code))
        if size > LIBRARIES_BYTES_MAX:
            raise CommandError(
                f"libraries may have {LIBRARIES_BYTES_MAX:,} characters together; these have "
                f"{size:,}"
            )

        if old is not None:
            self.remove(old.name)
        self.known[library.name] = library
        self.chars = size
        for function in library.functions:
            self._functions[function.name.lower()] = library, function

    def remove(self, name: str) -> bool:
        """Remove a library and return whether it existed."""
        library = self.known.pop(name, None)
        if library is None:
            return False
        self.chars -= len(library.code)
        for function in library.functions:
            self._functions.pop(function.name.lower(), None)
        return True

    def clear(self) -> None:
        """Remove all libraries."""
        self.chars = 0
        self.known.clear()
        self._functions.clear()

    def take(self, libraries: Libraries) -> None:
        """Replace all libraries with the given ones."""
        self.clear()
        for library in libraries.known.values():
            self.put(library, replace=False)

    # Snapshots

    def dump(self) -> dict[str, list[object]]:
        """Return the libraries as plain data, by name."""
        return {
            name: [
                library.code,
                [[*function[:2], list(function.flags)] for function in library.functions],
            ]
            for name, library in self.known.items()
        }

    def load(self, name: Any, value: Any) -> None:
        """Load one item of `dump`. Raises StorageError if it is malformed."""
        try:
            code, functions = value
            made = tuple(
                Function(each, description, tuple(flags)) for each, description, flags in functions
            )
            self.put(Library(name, code, made), replace=False)
        except (CommandError, TypeError, ValueError) as error:
            raise StorageError(f"library {name!r} in a snapshot is malformed: {error}") from error
