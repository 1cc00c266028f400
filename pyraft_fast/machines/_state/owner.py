"""A machine, as the code for its attributes sees it. `_classes` imports this package.

We therefore cannot import `Machine` or `Shape`, and declare the parts that we need as protocols.
"""

from __future__ import annotations

from collections.abc import Container
from typing import ClassVar, Protocol

from pyraft_fast.machines._state.tables import StoredFields
from pyraft_fast.machines._state.transaction import MachineTransaction


class DeclaredParts(Protocol):
    """The `Shape` of a machine's class."""

    @property
    def indexes(self) -> Container[str]:
        """The attributes that are indexes."""


class StateOwner(Protocol):
    """A `Machine` that is connected to a node's stores."""

    machine_name: ClassVar[str]
    _work: MachineTransaction
    _fields: StoredFields

    @property
    def _shape(self) -> DeclaredParts:
        """The parsed class."""
