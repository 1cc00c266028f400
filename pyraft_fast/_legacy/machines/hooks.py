"""Hooks below level 9. They run on copies, and we search what they derive for those copies."""

from __future__ import annotations

import operator
from collections import OrderedDict, defaultdict, deque
from collections.abc import Callable
from copy import deepcopy
from typing import Any, Final, TypeAlias

from pyraft_fast._native._records import new_object
from pyraft_fast.machines._values.model_codecs import Model
from pyraft_fast.machines._values.notices import warn_underived

# As in `deepcopy`: the copies by the ids of their originals, and the originals under its own id.
Memo: TypeAlias = dict[int, Any]
DERIVED_DEPTH_MAX: Final = 5  # containers around a reference to a field; this also ends cycles


class CopyingModel(Model):
    """A pydantic model with such a hook."""

    def derive_private(self, model: Any) -> None:
        memo: Memo = {}
        deepcopy({**vars(model)}, memo)
        derived = deepcopy(model, {at: copy for at, copy in memo.items() if at != id(memo)})
        try:
            derived.model_post_init(None)
        except Exception as error:
            warn_underived(self.cls, error)
        private = point_back(derived.__pydantic_private__, memo, self.cls.__module__)
        object.__setattr__(model, "__pydantic_private__", private)


def rebuild_derived(cls: type, hook: Callable[[Any], None], fields: dict[str, Any]) -> Any:
    """An instance with exactly these fields, and the other attributes that its hook sets."""
    memo: Memo = {}
    record = new_object(cls, deepcopy(fields, memo))
    try:
        hook(record)
    except Exception as error:  # it checks new values, not stored ones
        warn_underived(cls, error)
    for name, value in fields.items():
        object.__setattr__(record, name, value)
    if memo:
        attributes = getattr(record, "__dict__", {})
        derived = {name: item for name, item in attributes.items() if name not in fields}
        attributes.update(point_back(derived, memo, cls.__module__))
    return record


def point_back(derived: dict[str, Any] | None, memo: Memo, module: str) -> Any:
    """Let the attributes that a hook has derived from copies refer to their originals.

    Otherwise `course.by_name["ann"].paid += 5` would change a copy of `course.climbers[0]`.
    Containers and instances of the classes in `module` are changed in place.
    """
    if not derived:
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
