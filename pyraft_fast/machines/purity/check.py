"""Follows a write through its program and reports what is not deterministic."""

from __future__ import annotations

import functools
import logging
import sys
from collections import deque
from collections.abc import Callable, Iterator
from types import FunctionType, MethodType
from typing import Any, Final

from pyraft_fast._commands.fingerprint import DEFINITIONS_MAX, module_tree, package
from pyraft_fast.errors import ConfigError
from pyraft_fast.machines.purity.analyzer import Analyzer, cells_of
from pyraft_fast.machines.purity.exemptions import is_excused
from pyraft_fast.machines.purity.lookup import Finding, UsedCode
from pyraft_fast.machines.purity.sources import is_own
from pyraft_fast.machines.purity.values import AbstractValue, known

logger = logging.getLogger(__name__)

FINDINGS_MAX: Final = 20  # per write
NO_SOURCE: Final = (
    "cannot be checked for determinism, because its source is not available; nodes cannot compare "
    "its code either, only its outcomes"
)


def check_pure(function: Callable[..., Any], command: str, owner: type | None = None) -> None:
    """Raise ConfigError, naming `command`, if `function` is not deterministic."""
    enforce(command, examine(function, owner))


def enforce(command: str, findings: list[Finding]) -> None:
    """Raise ConfigError for the findings that are certain, and log the others."""
    for finding in findings:
        if not finding.is_certain:
            logger.warning("%s %s", command, finding.text)
    if errors := [f"{command} {one.text}" for one in findings if one.is_certain]:
        raise ConfigError("\n".join(errors))


def examine(function: Callable[..., Any], owner: type | None = None) -> list[Finding]:
    """Find what may differ between nodes in `function` and in the code that it uses.

    Call this once the program's modules are imported: later definitions are not seen. `owner` is
    the class of `self`; by default it is derived from the function's qualified name.
    """
    while isinstance(function, functools.partial):
        function = function.func
    if isinstance(type(function).__call__, FunctionType):
        function = MethodType(type(function).__call__, function)
    home = package(str(getattr(function, "__module__", None)))
    kind = owner or _owner_of(function)
    given = {} if kind is None else {"self": AbstractValue(kind)}
    if isinstance(function, MethodType):
        given = {"self": known(function.__self__)}
    found: dict[Any, Finding] = {}
    if _lacks_source(getattr(function, "__func__", function)):
        found[None] = Finding(NO_SOURCE, False)
    seen: set[Any] = set()
    waiting = deque([UsedCode(function, given, ())])
    while waiting and len(seen) < DEFINITIONS_MAX:
        use = waiting.popleft()
        code = getattr(use.code, "__code__", None)
        if use.key in seen or (code is not None and is_excused(code)):
            continue
        seen.add(use.key)
        waiting.extend(_inside(use))
        module = _module_of(use.code)
        if is_own(module, home):
            reader = Analyzer(module, home, use.trail, found)
            reader.read(use)
            waiting.extend(reader.uses)
    return sorted(found.values(), key=lambda one: not one.is_certain)[:FINDINGS_MAX]


def _lacks_source(function: Any) -> bool:
    """Whether a function of the program comes from a notebook, a prompt or a .pyc file."""
    module = _module_of(function) if isinstance(function, FunctionType) else ""
    return package(module) not in ("", "pyraft_fast") and module_tree(module) is None


def _module_of(code: Any) -> str:
    """The module that defines this code, or "" if it is not written in Python."""
    if isinstance(code, tuple):
        return str(code[0])
    if isinstance(code, type):
        return code.__module__
    return str(code.__globals__.get("__name__")) if isinstance(code, FunctionType) else ""


def _inside(use: UsedCode) -> Iterator[UsedCode]:
    """The functions wrapped by a bound method or a decorator."""
    code = use.code
    inner: list[Any] = []
    if isinstance(code, MethodType):
        inner = [code.__func__]
    elif isinstance(code, FunctionType):
        inner = [*cells_of(code).values()]
    elif isinstance(code, functools._lru_cache_wrapper):
        inner = [code.__wrapped__]
    return (use._replace(code=one) for one in inner if isinstance(one, FunctionType))


def _owner_of(function: Any) -> type | None:
    """The class of a method, found through its qualified name."""
    found: Any = sys.modules.get(str(getattr(function, "__module__", None)))
    for name in str(getattr(function, "__qualname__", "")).split(".")[:-1]:
        found = getattr(found, name, None)
    return found if isinstance(found, type) else None
