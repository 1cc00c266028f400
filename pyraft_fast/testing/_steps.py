"""The steps of a fuzzed sequence: calls of a machine, and events such as a restart.

A step can run itself on a cluster, and its `repr` is the line of Python that does the same. So a
failing sequence prints as a test that the user can paste:

    def test_again(cluster):
        cluster[Orders].add('a', 'pen', 3)
        cluster.restart()
"""

import dataclasses
from collections.abc import Iterable
from enum import Enum
from keyword import iskeyword
from typing import Any, NamedTuple

from pyraft_fast.machines._classes.machine import Machine
from pyraft_fast.machines._classes.shape import shape_of
from pyraft_fast.machines._values.pydantic_classes import models
from pyraft_fast.machines._values.records.record_fields import list_fields
from pyraft_fast.testing._cluster import Cluster


class CommandStep(NamedTuple):
    """A call of a machine's command. `args` also has the keyword-only arguments, at its end.

    The fuzzer sets `is_waiting` if the call blocked. It is then printed with `cluster.later`, so
    that the pasted test also goes on to the next step without waiting.
    """

    machine: type[Machine]
    name: str
    args: tuple[Any, ...]
    is_waiting: bool = False

    def run(self, cluster: Cluster) -> Any:
        """Make the call. Returns its result, or an `Answer` if it is still blocked."""
        args, named = self._arguments()
        answer = getattr(cluster.later[self.machine], self.name)(*args, **named)
        return answer.get() if answer.done() else answer

    def __repr__(self) -> str:
        calls = "cluster.later" if self.is_waiting else "cluster"
        args, named = self._arguments()
        texts = [
            *map(code_of, args),
            *(f"{name}={code_of(value)}" for name, value in named.items()),
        ]
        return f"{calls}[{self.machine.__name__}].{self.name}({', '.join(texts)})"

    def _arguments(self) -> tuple[tuple[Any, ...], dict[str, Any]]:
        """`args`, split into the positional and the keyword-only ones."""
        method = shape_of(self.machine).methods[self.name]
        if not method.keywords:
            return self.args, {}

        # `keywords` names the last of the parameters. Optional ones may be missing from `args`.
        count = len(method.parameters) - len(method.keywords)
        return self.args[:count], dict(zip(method.keywords, self.args[count:], strict=False))


class ClusterEvent(NamedTuple):
    """A cluster event, such as a restart, named by its `Cluster` method."""

    name: str
    args: tuple[Any, ...] = ()

    def run(self, cluster: Cluster) -> Any:
        """Call the method."""
        return getattr(cluster, self.name)(*self.args)

    def __repr__(self) -> str:
        return f"cluster.{self.name}({', '.join(map(repr, self.args))})"


Step = CommandStep | ClusterEvent


def code_of(value: Any) -> str:
    """Return Python source that builds a value.

    `repr` does not give that for enums, or for all records (dataclasses, pydantic models and the
    like). Containers may hold either, so we spell those out too.
    """
    kind = type(value)
    if isinstance(value, Enum):
        return f"{kind.__name__}.{value.name}"
    if models.is_record(kind):
        arguments = [
            _keyword_argument(keyword, getattr(value, name))
            for name, keyword in keywords_of(kind).items()
        ]
        return f"{kind.__name__}({', '.join(arguments)})"

    if kind is dict:
        return "{" + ", ".join(f"{code_of(k)}: {code_of(v)}" for k, v in value.items()) + "}"
    parts = ", ".join(map(code_of, value)) if kind in (list, set, tuple) else ""
    if kind is list:
        return f"[{parts}]"
    if kind is set and value:  # "{}" would be a dict, so an empty set is left to `repr`
        return "{" + parts + "}"
    if kind is tuple:
        return f"({parts},)" if len(value) == 1 else f"({parts})"
    return repr(value)


def _keyword_argument(keyword: str, value: Any) -> str:
    if keyword.isidentifier() and not iskeyword(keyword):
        return f"{keyword}={code_of(value)}"
    return f"**{code_of({keyword: value})}"  # an alias such as "$ref" or "from"


def keywords_of(cls: Any) -> dict[str, str]:
    """Map the fields that a record's constructor takes to their keywords, which may be aliases."""
    if hasattr(cls, "__attrs_attrs__"):  # a class of the attrs library
        return {field.name: field.alias for field in cls.__attrs_attrs__ if field.init}
    if dataclasses.is_dataclass(cls):
        names = [field.name for field in dataclasses.fields(cls) if field.init]
    else:
        names = [field.name for field in list_fields(cls)]
    aliases = models.aliases_of(cls)  # pydantic's
    return {name: aliases.get(name, name) for name in names}


def source_of_test(steps: Iterable[Step]) -> str:
    """The source of a test that repeats these steps."""
    return "\n".join(["def test_again(cluster):", *(f"    {step!r}" for step in steps)])
