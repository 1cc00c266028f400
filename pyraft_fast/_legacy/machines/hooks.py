"""Hooks below level 9. They run on copies, and we search what they derive for those copies."""

import dataclasses
import operator
from collections import OrderedDict, defaultdict, deque
from collections.abc import Callable
from contextlib import suppress
from copy import deepcopy
from functools import lru_cache
from typing import Any, Final

from pyraft_fast._native._records import new_object
from pyraft_fast.machines._values.pydantic_classes.pydantic_internals import PRIVATE
from pyraft_fast.machines._values.pydantic_classes.validation import IMMUTABLE
from pyraft_fast.machines._values.special_codecs.model_codecs import Model

# As in `deepcopy`: the copies by the ids of their originals, and the originals under its own id.
type Memo = dict[int, Any]
DERIVED_DEPTH_MAX: Final = 5  # containers around a reference to a field; this also ends cycles


class CopyingModel(Model):
    """A pydantic model with such a hook."""

    def derive_private(self, model: Any) -> None:
        memo: Memo = {}
        copied_fields(vars(model), memo)
        derived = deepcopy(model, dict(memo))
        with suppress(Exception):
            derived.model_post_init(None)
        private = point_back(getattr(derived, PRIVATE), memo, self.cls.__module__)
        object.__setattr__(model, PRIVATE, private)


def rebuild_derived(cls: type, hook: Callable[[Any], None], fields: dict[str, Any]) -> Any:
    """An instance with exactly these fields, and the other attributes that its hook sets."""
    memo: Memo = {}
    record = new_object(cls, copied_fields(fields, memo))
    with suppress(Exception):  # it checks new values, not stored ones
        hook(record)
    for name, value in fields.items():
        object.__setattr__(record, name, value)
    if memo:
        attributes = getattr(record, "__dict__", {})
        derived = {name: item for name, item in attributes.items() if name not in fields}
        attributes.update(point_back(derived, memo, cls.__module__))
    return record


def copied_fields(fields: dict[Any, Any], memo: Memo) -> dict[Any, Any]:
    """Deep copies of a dict's values. For the usual classes, `deepcopy` is several times slower."""
    return _copied_values(fields, memo, DERIVED_DEPTH_MAX)


def _copied_values(fields: dict[Any, Any], memo: Memo, depth: int) -> dict[Any, Any]:
    copies = fields.copy()
    for name, value in fields.items():
        if type(value) not in IMMUTABLE:
            copies[name] = _copied(value, memo, depth)
    return copies


def _copied(value: Any, memo: Memo, depth: int) -> Any:
    kind: Any = type(value)
    if kind in IMMUTABLE:
        return value
    if depth == 0 or id(value) in memo:
        return deepcopy(value, memo)
    duplicate: Any
    if kind is list:
        duplicate = memo[id(value)] = []
        duplicate.extend([_copied(item, memo, depth - 1) for item in value])
    elif kind is dict:
        duplicate = memo[id(value)] = {}
        duplicate.update(_copied_values(value, memo, depth - 1))
    elif _is_plain_dataclass(kind):
        duplicate = memo[id(value)] = object.__new__(kind)
        duplicate.__dict__.update(_copied_values(value.__dict__, memo, depth - 1))
    else:
        return deepcopy(value, memo)
    memo.setdefault(id(memo), []).append(value)
    return duplicate


def _has_only_a_dict(cls: type) -> bool:
    if not dataclasses.is_dataclass(cls) or hasattr(cls, "__deepcopy__"):
        return False
    has_slots = any(vars(base).get("__slots__") for base in cls.__mro__)
    return cls.__dictoffset__ != 0 and not has_slots


_is_plain_dataclass: Final = lru_cache(maxsize=1024)(_has_only_a_dict)


def point_back(derived: dict[str, Any] | None, memo: Memo, module: str) -> Any:
    """Let the attributes that a hook has derived from copies refer to their originals.

    Otherwise `course.by_name["ann"].paid += 5` would change a copy of `course.climbers[0]`.
    Containers and instances of the classes in `module` are changed in place.
    """
    if not derived or IMMUTABLE.issuperset(map(type, derived.values())):
        return derived
    originals = {id(memo[id(original)]): original for original in memo.get(id(memo), ())}
    return _with_originals(derived, originals, module, DERIVED_DEPTH_MAX)


def _with_originals(value: Any, originals: dict[int, Any], module: str, depth: int) -> Any:
    if id(value) in originals or depth == 0:
        return originals.get(id(value), value)
    if type(value) is tuple:
        items = [_with_originals(item, originals, module, depth - 1) for item in value]
        return value if all(map(operator.is_, items, value)) else tuple(items)
    parts = getattr(value, "__dict__", value) if type(value).__module__ == module else value
    if type(parts) in (dict, defaultdict, OrderedDict):
        entries = list(parts.items())
    elif type(parts) in (list, deque):
        entries = list(enumerate(parts))
    else:
        return value
    for at, item in entries:
        original = _with_originals(item, originals, module, depth - 1)
        if original is not item:
            parts[at] = original
    return value
