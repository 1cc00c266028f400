"""Finds the reads of state that belongs to the caller's task or thread.

    tenant.get()                           a context variable
    LOCAL.tenant                           an attribute of a `threading.local`
    current_thread().tenant                the same, by hand
    TENANTS[get_ident()]

A command runs in another thread, and perhaps on another node, so it finds none of these. But it may
use them for values of its own, such as one connection for each thread.
"""

import ast
from collections.abc import Iterator
from typing import Final

from pyraft_fast._commands.sources.calls import Reached
from pyraft_fast._commands.sources.lasting import LastingObjects
from pyraft_fast._commands.sources.modules import Place, SourceModule
from pyraft_fast._commands.sources.names import Names

# A class may have one name in programs, and another at run time.
CONTEXT_VARIABLES: Final = ("contextvars.ContextVar", "_contextvars.ContextVar")
LOCALS: Final = (
    "threading.local",
    "_thread._local",
    "asgiref.local.Local",
    "gevent.local.local",
    "gevent._gevent_clocal.local",
    "werkzeug.local.Local",
)
THREAD_FUNCTIONS: Final = (
    "threading.current_thread",
    "threading.get_ident",
    "threading.get_native_id",
    "_thread.get_ident",
    "greenlet.getcurrent",
    "gevent.getcurrent",
)
ANY_NAME: Final = "__dict__"


class CallerState:
    """Examines the expressions in some reached code."""

    def __init__(self, names: Names, reached: Reached, lasting: LastingObjects) -> None:
        self._names = names
        self._reached = reached
        self._lasting = lasting

    def reads_context(self, module: SourceModule, callee: ast.AST) -> bool:
        """Whether a call gets a context variable that the command has not set itself."""
        module, callee = self._lasting.origin(module, callee)
        match callee:
            case ast.Attribute(holder, "get"):
                if self._lasting.is_instance(module, holder, CONTEXT_VARIABLES):
                    setter = f"{ast.unparse(holder)}.set"
                    calls = (node for _, node in self._reached.nodes if isinstance(node, ast.Call))
                    return not any(ast.unparse(call.func) == setter for call in calls)
        return False

    def reads_thread(self, module: SourceModule, node: ast.AST) -> bool:
        """Whether an expression reads something of its thread that the caller would have set."""
        if _is_setting(node):
            return False
        if self._is_thread(module, node):
            # The thread itself is no mistake if it only serves to find a value.
            match module.parents[node]:
                case ast.Assign([ast.Name()]):  # we see the variable's uses
                    return False
                case user:
                    return not self._slot(module, user)
        slot = self._slot(module, node)
        if not slot:
            return False

        local = self._local_of(module, node)
        setters = [*self._setters(slot, local)]
        own = [place for place in setters if self._is_reached(*place)]
        if any(not _is_fallback(*place) for place in own):
            return False
        # A default for each thread is harmless, unless other code replaces it.
        return not setters or not all(place in own or _is_default(*place) for place in setters)

    def _slot(self, module: SourceModule, node: ast.AST) -> str:
        """The name under which an expression reads or sets a value of its thread, or ""."""
        match node:
            case ast.Attribute(holder, name):
                if self._has_slots(module, holder) and not self._reached.meanings(module, node):
                    return name
            case ast.Call(ast.Name("getattr" | "hasattr" | "setattr" | "vars"), [holder, *others]):
                if self._has_slots(module, holder):
                    return str(getattr(others[0], "value", ANY_NAME)) if others else ANY_NAME
            case (
                ast.Subscript(table, key)
                | ast.Call(ast.Attribute(table, "get" | "pop" | "setdefault"), [key, *_])
                | ast.Compare(key, [ast.In() | ast.NotIn()], [table])
            ) if self._is_thread(module, key):
                return str(getattr(table, "id", getattr(table, "attr", "")))
        return ""

    def _has_slots(self, module: SourceModule, node: ast.AST) -> bool:
        return self._lasting.is_instance(module, node, LOCALS) or self._is_thread(module, node)

    def _is_thread(self, module: SourceModule, node: ast.AST) -> bool:
        """Whether an expression is the running thread, or its id."""
        module, node = self._lasting.origin(module, node)
        match node:
            case ast.Call(callee, []):
                meanings = self._reached.meanings(module, callee)
                return any(one in THREAD_FUNCTIONS for one in meanings)
        return False

    def _local_of(self, module: SourceModule, node: ast.AST) -> object:
        """The object whose slot an expression reads or sets, or None if that is not known."""
        match node:
            case ast.Attribute(holder) | ast.Call(ast.Name(), [holder, *_]):
                objects = self._lasting.objects(module, holder)
                return next((one for one in objects if one is not None), None)
        return None

    def _setters(self, slot: str, local: object) -> Iterator[Place]:
        """The places in the whole program that give a slot a value, except in other locals."""
        classes = {kind.__name__ for kind in type(local).__mro__}
        for module in self._names.imported:
            if slot not in module.text:
                continue
            for node in module.parents:
                if _is_setting(node) and self._slot(module, node) == slot:
                    other = self._local_of(module, node)
                    if local is None or other is None or other is local:
                        yield module, node
            for (scope, name), bindings in module.bindings.items():
                bases = self._names.lineage(module, scope) if name == slot else []
                is_its_class = local is None or getattr(scope, "name", "") in classes
                if is_its_class and any(base in LOCALS for base in bases):
                    yield module, bindings[0]

    def _is_reached(self, module: SourceModule, node: ast.AST) -> bool:
        return next(module.scopes(node)) in self._reached.functions


def _is_setting(node: ast.AST) -> bool:
    match node:
        case ast.Call(ast.Name("setattr") | ast.Attribute(_, "setdefault")):
            return True
    return isinstance(getattr(node, "ctx", None), ast.Store)


def _is_fallback(module: SourceModule, node: ast.AST) -> bool:
    """Whether a value may be set only if it is missing, as after `if not hasattr(...)`."""
    is_conditional = (ast.If, ast.ExceptHandler)
    return any(isinstance(outer, is_conditional) for outer in module.ancestors(node))


def _is_default(module: SourceModule, node: ast.AST) -> bool:
    """Whether a subclass of `threading.local` gives this value to every thread."""
    scope = next(module.scopes(node))
    if isinstance(scope, ast.ClassDef):
        return True
    is_on_self = getattr(getattr(node, "value", None), "id", "") == "self"
    return is_on_self and getattr(scope, "name", "") == "__init__"
