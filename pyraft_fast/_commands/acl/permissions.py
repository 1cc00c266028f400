"""The permissions that a command needs. `user` compares them with a user's rules."""

from collections.abc import Callable
from dataclasses import dataclass
from typing import Final

from pyraft_fast._store.words import Words

READS, CHANGES, BOTH = "R", "W", "RW"
ADMIN: Final = "admin dangerous"
CUSTOM: Final = "custom"  # the category of a program's handlers; a machine's is its name


@dataclass(frozen=True, slots=True)
class CommandPermissions:
    """The part of a spec that says how the command uses keys and channels, and who may call it."""

    # The permission that a user needs for each key; the last word covers all remaining keys. The
    # default is "R" for reads and "W" for writes. A write whose reply reveals stored data has "RW".
    # With "", any permission will do: only the existence or length of a value is revealed.
    access: str | None = None
    access_for: Callable[[Words], str] | None = None  # if it depends on the options
    find_keys: Callable[[Words], list[tuple[str, str]]] | None = None  # if options name more keys
    pattern_option: Callable[[Words], str] | None = None  # finds an option that reads any key
    has_any_key: bool = False  # it uses keys that its arguments do not name
    lists_names: bool = False  # of keys or channels, so a user's rules filter it; see `scope`
    runs_script: bool = False  # whose commands need permissions of their own
    key_flags: str = "RW update"  # how it changes each key, as in COMMAND INFO
    is_use: bool = True  # eviction counts it as a use of its keys
    channels: slice | None = None  # the words that are channels
    acl: str | None = None  # its categories, if its group and kind do not imply them
    fast: bool = False  # it is in the category @fast
