"""How a script is charged for a command's work. `data.costs` has the prices."""

from collections.abc import Callable
from dataclasses import dataclass
from typing import Any

from pyraft_fast._store.words import Words

Price = Callable[[Any, Words, Any], int]  # of the node, the command, and its reply or None


@dataclass(frozen=True, slots=True)
class ScriptCharges:
    """The part of a spec that prices the work which a call's arguments and reply do not show."""

    price: Price | None = None
    argument_steps: int = 0  # the same, as a price for each argument
    pads: bool = False  # it pads a string up to any offset, which is charged too
    pages: bool = False  # it returns pages, which differ from node to node
