"""The tree commands of pyraft: nodes with attributes under slash separated paths.

The first name of a path is a key that holds a TreeNode or a dict; deeper names are entries of their
parent. An entry that is a dict is a child node, any other entry is an attribute. The root, an
empty path or "/", stands for all keys that hold tree nodes and has no attributes itself.

Attributes come as pairs of words, or as one JSON object whose inner objects are child nodes.
"""

import json
from typing import Any, Final, NoReturn

from pyraft_fast._base.limits import NESTING_MAX
from pyraft_fast._commands.definitions import Commands
from pyraft_fast._commands.groups import not_in_groups
from pyraft_fast._native._entry_level import entry_allows
from pyraft_fast._native._raw_text import decode_raw
from pyraft_fast._store import rules
from pyraft_fast._store.store import Context, Store
from pyraft_fast._store.types import TreeNode
from pyraft_fast._store.words import Words, arity_error, is_int64, raw, text
from pyraft_fast.errors import CommandError, WrongType

COMMANDS: Final = Commands("tree")

NO_NODE: Final = "node does not exists"
NO_ATTRIBUTE: Final = "attr does not exists"
EXISTS: Final = "node or attr is already exists"
NO_OVERWRITE: Final = "can not overwrite node"
ROOT: Final = "the root has no attributes and cannot be made or removed"
NESTING: Final = NESTING_MAX - 4  # a snapshot adds levels of its own


def _names(path: object) -> list[str]:
    names = [name for name in str(path).split("/") if name]
    if len(names) > NESTING:
        raise CommandError(f"path is deeper than {NESTING} nodes")
    return names


def _top(store: Store, name: str, write: bool) -> Any:
    value = store.find_for_write(name) if write else store.find(name)
    if value is None:
        raise CommandError(NO_NODE)
    # pyraft has plain dicts for both hashes and trees, so imported data do not say which is meant.
    is_dict = type(value) is dict and entry_allows(rules.DICTS_AS_TREES)
    if not (is_dict or isinstance(value, TreeNode)):
        raise WrongType
    return value


def _node(store: Store, names: list[str], write: bool = False) -> Any:
    """The tree node at `names` (not empty). Raises CommandError when there is none."""
    value = _top(store, names[0], write)
    for name in names[1:]:
        if not isinstance(value.get(name), dict):
            raise CommandError(NO_NODE)
        if write:
            store.journal.save_entry(value, name)
        value = value[name]
    return value


def _checked(value: Any, depth: int, kind: type[dict[str, Any]] = TreeNode) -> Any:
    """Convert parsed JSON to its stored form. Objects inside lists become plain dicts.

    Raises CommandError for values that a snapshot cannot hold.
    """
    if depth > NESTING:
        raise CommandError(f"JSON is nested deeper than {NESTING}")
    if isinstance(value, str):
        return _word(value)
    if isinstance(value, dict):
        entries = ((_word(name), _checked(item, depth + 1, kind)) for name, item in value.items())
        return kind(entries)  # if normalized names collide, the last one wins, as in JSON
    if isinstance(value, list):
        return [_checked(item, depth + 1, dict) for item in value]
    if isinstance(value, int) and not is_int64(value):
        raise CommandError("JSON holds an integer beyond 64 bit")
    return value


def _word(value: str) -> str:
    """Normalize a JSON string, whose escapes can spell a str that would not survive a snapshot."""
    if value.isascii():
        return value
    try:
        return text(raw(value))
    except UnicodeEncodeError:
        raise CommandError("JSON holds a surrogate that stands for no character") from None


def _refuse_constant(name: str) -> NoReturn:
    raise ValueError(name)


def _entries(words: Words, depth: int) -> TreeNode:
    """Parse the words after the path: one JSON object, or pairs of attribute and value."""
    rest = words[2:]
    if len(rest) != 1:
        if len(rest) % 2:
            raise arity_error(str(words[0]).lower())
        if any("/" in str(name) or not name for name in rest[::2]):
            raise CommandError("an attribute's name may not be empty or hold a slash")
        return TreeNode(zip(rest[::2], rest[1::2], strict=True))
    try:
        value = json.loads(rest[0], parse_constant=_refuse_constant)
    except ValueError, TypeError, RecursionError:
        raise CommandError("invalid JSON") from None
    if not isinstance(value, dict):
        raise CommandError("JSON must be an object")
    return _checked(value, depth)  # type: ignore[no-any-return]


@COMMANDS.read(
    "TGET path [attribute]",
    "0.1.0",
    "Returns attributes of a tree node.",
    words_max=3,
    has_any_key=True,
    group_refusal=not_in_groups,
)
def do_tget(context: Context, words: Words) -> str:
    names = _names(words[1])
    if not names:
        if len(words) > 2:
            raise CommandError(NO_ATTRIBUTE)
        return "{}"
    entries = _node(context.store, names)
    if len(words) == 2:
        attributes = {k: v for k, v in entries.items() if not isinstance(v, dict)}
        return json.dumps(attributes, default=str)
    value = decode_raw(entries.get(words[2]))
    if words[2] not in entries or isinstance(value, dict):
        raise CommandError(NO_ATTRIBUTE)
    return value if isinstance(value, str) else json.dumps(value, default=str)


@COMMANDS.write(
    "TSET path attribute [value ...]",
    "0.1.0",
    "Sets attributes of a tree node.",
    has_any_key=True,
    group_refusal=not_in_groups,
)
def do_tset(context: Context, words: Words) -> bool:
    names = _names(words[1])
    if not names:
        raise CommandError(ROOT)
    entries = _node(context.store, names, write=True)
    added = _entries(words, len(names))
    if any(isinstance(entries.get(name), dict) for name in added):
        raise CommandError(NO_OVERWRITE)
    entries.update(added)
    return True


@COMMANDS.read(
    "TLS [path]",
    "0.1.0",
    "Lists the children of a tree node.",
    words_max=2,
    has_any_key=True,
    group_refusal=not_in_groups,
)
def do_tls(context: Context, words: Words) -> list[str]:
    names = _names(words[1]) if len(words) > 1 else []
    if names:
        return [k for k, v in _node(context.store, names).items() if isinstance(v, dict)]
    store = context.store
    return [key for key in store.live_keys() if isinstance(store.data[key], TreeNode)]


@COMMANDS.write(
    "TMK path [attribute value ...]",
    "0.1.0",
    "Creates a tree node.",
    has_any_key=True,
    group_refusal=not_in_groups,
)
def do_tmk(context: Context, words: Words) -> bool:
    names = _names(words[1])
    store = context.store
    if not names:
        raise CommandError(EXISTS)
    parent = _node(store, names[:-1], write=True) if len(names) > 1 else None
    if parent is None:
        taken = store.find_for_write(names[0]) is not None
    else:
        taken = names[-1] in parent
    if taken:
        raise CommandError(EXISTS)
    made = _entries(words, len(names)) if len(words) > 2 else TreeNode()
    if parent is None:
        store.put(names[0], made)
    else:
        parent[names[-1]] = made
    return True


@COMMANDS.write(
    "TRM path [attribute ...]",
    "0.1.0",
    "Removes a tree node or attributes of it.",
    grows=False,
    has_any_key=True,
    group_refusal=not_in_groups,
)
def do_trm(context: Context, words: Words) -> bool:
    names = _names(words[1])
    store = context.store
    if not names:
        raise CommandError(ROOT)
    entries = _node(store, names, write=True)
    attributes = words[2:]
    for name in attributes:
        if name not in entries or isinstance(entries[name], dict):
            raise CommandError(NO_ATTRIBUTE)
    if attributes:
        for name in dict.fromkeys(attributes):
            del entries[name]
    elif len(names) == 1:
        store.delete(names[0])
    else:
        del _node(store, names[:-1], write=True)[names[-1]]
    return True
