"""The parts of a `Machine` that `assignments` and `attributes` use.

They are declared as protocols, because the real classes are in `_classes`, which imports us.
"""

from collections.abc import Container, Iterable
from typing import ClassVar, Protocol

from pyraft_fast.machines._state.fields import StoredFields
from pyraft_fast.machines._state.transaction import MachineTransaction


class DeclaredParts(Protocol):
    """The `Shape` of a machine's class."""

    @property
    def indexes(self) -> Container[str]:
        """The attributes that are indexes."""

    @property
    def implicit(self) -> Iterable[str]:
        """The fields without an annotation."""


class StateOwner(Protocol):
    """A `Machine` that is connected to a node's stores."""

    machine_name: ClassVar[str]
    _work: MachineTransaction
    _fields: StoredFields

    @property
    def _shape(self) -> DeclaredParts:
        """The description of the fields and commands of its class."""
