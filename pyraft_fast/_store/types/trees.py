"""The value type of the tree commands: a dict subclass, so that TYPE and TLS can tell it apart."""

from typing import Any


class TreeNode(dict[str, Any]):
    """Attributes by name; an entry that is a dict is a child node."""

    __slots__ = ()

    def children(self) -> list[str]:
        """The names of the child nodes, in order of creation."""
        return [name for name, value in self.items() if isinstance(value, dict)]

    def attributes(self) -> dict[str, object]:
        """The entries that are not child nodes."""
        return {name: value for name, value in self.items() if not isinstance(value, dict)}
