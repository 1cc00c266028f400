"""Finds all versions of a machine that a program has, starting from its newest class.

A program lists only the newest class when it creates a node. That class names its predecessors in
`earlier=[...]`, and they may name theirs. Migrations then lead through these in ascending order.
"""

from typing import Any

from pyraft_fast.errors import ConfigError
from pyraft_fast.machines._classes.machine import Machine
from pyraft_fast.machines._classes.shape import shape_of


def classes_of(newest: type[Machine]) -> dict[int, type[Machine]]:
    """A class, its earlier classes and theirs, by version. Raises ConfigError."""
    version = newest.machine_version or 1  # a class that states no version has a 0 here
    classes = {}
    for earlier in newest.machine_earlier:
        if getattr(earlier, "machine_name", None) != newest.machine_name:
            raise ConfigError(
                f"{newest.__name__}: its earlier class {earlier!r} must be a machine of the same "
                f"name; give it name={newest.machine_name!r}"
            )
        if (earlier.machine_version or 1) >= version:
            raise ConfigError(f"{newest.__name__} needs a higher version than {earlier.__name__}")
        classes.update(classes_of(earlier))
    # For the same version, a class that is named directly wins over one from further back.
    classes.update((cls.machine_version or 1, cls) for cls in (*newest.machine_earlier, newest))

    # A base class that `earlier` skips joins the chain if its converters are needed. It only fills
    # a gap: the chain never reaches back beyond the oldest class that is named.
    for base in newest.__mro__[1:]:
        if min(classes) < getattr(base, "machine_version", 0) < version and _relies_on(
            newest, base
        ):
            classes.setdefault(base.machine_version, base)  # type: ignore[attr-defined]
    return dict(sorted(classes.items()))


def _relies_on(newest: type[Machine], base: Any) -> bool:
    """Whether a class inherits fields that only the converters of its base class bring up to date.

    With `class V3(V2, earlier=[V1])`, V1's euros would otherwise be read as V2's cents. A class
    with its own `migrate` gets the stored version as an argument, and is trusted to handle it.
    """
    if base.machine_name != newest.machine_name or "migrate" in vars(newest):
        return False
    shape = shape_of(newest)
    return bool(shape_of(base).converters.keys() - {*shape.converters, *shape.drops})
