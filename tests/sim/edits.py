"""Deliberate bugs, made by changing a few characters of the product's source while a test runs.

An `Edit` names a function and replaces one piece of its source. The new source is compiled with the
function's globals, and its code is swapped into the existing function object. Every reference to
the function (tables, imports, methods) then runs the bug, and the product need not be copied. An
edit that no longer matches the source fails loudly, and the bug must then be rewritten.
"""

import builtins
import contextlib
import dis
import importlib
import inspect
import textwrap
from collections.abc import Iterator
from dataclasses import dataclass
from functools import cache
from types import CodeType, FunctionType
from typing import Any

PACKAGE = "pyraft_fast."


class Misfit(Exception):
    """An edit no longer matches the product's source."""


@dataclass(frozen=True)
class Edit:
    """Replaces `old`, which must occur once, with `new` in `function` ("_raft.raft:Raft.step")."""

    function: str
    old: str
    new: str

    @property
    def where(self) -> str:
        """The file and function, for display."""
        module, name = self.function.split(":")
        return f"{module.replace('.', '/')}.py {name}"


def find(name: str) -> FunctionType:
    """Return the function for a name like "_raft.raft:Raft.step", or a property's getter."""
    module, path = name.split(":")
    found: Any = importlib.import_module(PACKAGE + module)
    for part in path.split("."):
        found = inspect.getattr_static(found, part, None)
    if isinstance(found, property):
        found = found.fget
    if isinstance(found, staticmethod | classmethod):
        found = found.__func__
    if not isinstance(found, FunctionType):
        raise Misfit(f"{name} is no function of the product")
    return inspect.unwrap(found) if inspect.isgeneratorfunction(inspect.unwrap(found)) else found


@cache
def _source(name: str) -> str:
    return textwrap.dedent(inspect.getsource(find(name)))


@cache
def changed(name: str, edits: tuple[Edit, ...]) -> CodeType:
    """Return the code of function `name` with `edits` applied. Raises Misfit."""
    function = find(name)
    source = _source(name)
    for edit in edits:
        if source.count(edit.old) != 1:
            raise Misfit(f"{name} has {source.count(edit.old)} places {edit.old!r}, not one")
        source = source.replace(edit.old, edit.new)
    lines = source.splitlines()
    while not lines[0].startswith(("def ", "async def ")):  # decorators, of any length
        del lines[0]
    compiled = compile("\n".join(lines), f"<bug in {name}>", "exec", dont_inherit=True)
    space = dict(function.__globals__)
    exec(compiled, space)
    code: CodeType = space[function.__name__].__code__
    if code.co_freevars != function.__code__.co_freevars:
        raise Misfit(f"{name} uses names of what encloses it, so its code cannot be exchanged")
    for step in dis.get_instructions(code):
        is_global = step.opname == "LOAD_GLOBAL"
        if is_global and step.argval not in space and not hasattr(builtins, step.argval):
            raise Misfit(f"{name} has no variable {step.argval}")
    return code


@contextlib.contextmanager
def made(*edits: Edit) -> Iterator[None]:
    """Apply `edits` inside the block, and undo them afterwards. Raises Misfit."""
    names = dict.fromkeys(edit.function for edit in edits)
    codes = [
        (find(name), changed(name, tuple(edit for edit in edits if edit.function == name)))
        for name in names
    ]
    before = [(function, function.__code__) for function, _ in codes]
    try:
        for function, code in codes:
            function.__code__ = code
        yield
    finally:
        for function, code in before:
            function.__code__ = code
