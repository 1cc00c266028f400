"""Takes a handler apart into the functions and objects whose source counts.

A handler need not be a plain function. `partial(shop.pay, fee=3)` has four *layers*: the partial,
the bound method, the object `shop` and the function `Shop.pay`. Decorators and closures add more.
This module finds the syntax trees of those functions, and the classes of those objects (the
*owners*). `Dependencies` follows the names from there.
"""

import ast
import contextlib
import inspect
from collections.abc import Callable, Iterable
from functools import lru_cache, partial
from itertools import chain
from types import FunctionType, MethodType
from typing import Any, Final, NamedTuple

from pyraft_fast._commands.declarations import Source, as_written
from pyraft_fast._commands.fingerprint import (
    bare,
    definitions,
    file_of,
    first_line,
    package,
    unwrapped,
)
from pyraft_fast._commands.sources.dependencies import ALL_FILES, Dependencies, TooMuchSource
from pyraft_fast._commands.sources.modules import FUNCTIONS, Place, SourceModule
from pyraft_fast._commands.sources.names import LOADED_EARLY, Names, names_of
from pyraft_fast._commands.sources.spelling import spell
from pyraft_fast._commands.spec import CommandSpec

LAYERS_MAX: Final = 100  # wrappers and enclosed functions of one handler
# These change a list. The module's own name stands for a use such as `getattr(heapq, name)`.
HEAPQ_NAMES: Final = frozenset(
    {
        "heapq", "heapify", "heapify_max", "heappop", "heappop_max", "heappush", "heappush_max",
        "heappushpop", "heappushpop_max", "heapreplace", "heapreplace_max",
    }
)  # fmt: skip
type ClassPlace = tuple[SourceModule, ast.ClassDef]


class HandlerSource(NamedTuple):
    """The fingerprints of a handler. They are 0 if its source is not available."""

    checksum: int  # nodes compare this at agreement level 9
    named_checksum: int  # and from level 10 on this, which also ties each source to its name
    full_checksum: int  # and this if both have it, which follows lazy imports and class patterns
    checksums_by_name: dict[str, int]  # lets a message say which definition differs
    guesses: list[str]  # describes the source that counts only because it may matter
    has_overlooked: bool = False  # the search for `full_checksum` may find more


def source_of(handler: Callable[..., object], declarations: object) -> HandlerSource:
    """Compute a handler's fingerprints.

    `declarations` holds options that affect the handler but are not in its counted source. They
    count by their `ascii()` text, which must be the same on every node.
    """
    layers = _layers(handler)
    names = names_for(handler)

    # Logs hold the older checksums, so each comes from a search by the rules of its time.
    source = _source_in(names, layers, declarations)
    if names.with_alias is not names:
        named = _source_in(names.with_alias, layers, declarations)
        source = named._replace(checksum=source.checksum)
    if source.has_overlooked or LOADED_EARLY:
        full = _source_in(names.full, layers, declarations)
        source = full._replace(checksum=source.checksum, named_checksum=source.named_checksum)
    return source


def names_for(handler: Callable[..., object]) -> Names:
    """The names of a handler's program."""
    # The package of the function behind the wrappers belongs to the program, wherever it is
    # installed.
    underlying = next(iter(unwrapped(handler)), handler)
    return names_of(package(getattr(underlying, "__module__", None)))


def code_of(names: Names, handler: object) -> tuple[tuple[Place, ...], tuple[Place, ...]]:
    """The syntax trees of a handler's functions, and of the classes of the objects that it has."""
    layers = _layers(handler)
    functions = [_definitions(names, layer) for layer in layers if type(layer) is FunctionType]
    # Of several lambdas on one line, we cannot tell which is the handler.
    known = tuple(places[0] for places in functions if len(places) == 1)
    return known, tuple(place for layer in layers for place in _classes(names, layer))


def globals_used_by(names: Names, code: Iterable[object]) -> set[tuple[str, str]]:
    """The global names that these functions and classes may use, each with its module."""
    dependencies = _search(names, [layer for part in code for layer in _layers(part)], False)
    if dependencies is None:
        return {
            (module.name, name)
            for module in names.imported
            for scope, name in module.bindings
            if scope is module.tree
        }
    return dependencies.globals_used


def uses_heapq(spec: CommandSpec) -> bool:
    """Whether a command is a handler that may change a list with `heapq`, which bypasses its class.

    A miss would leave a change of the data unrecorded. So all versions and the check for no-ops
    count, and so does any source that cannot be searched.
    """
    if spec.source is not Source.HANDLER:
        return False
    earlier = () if spec.declaration.stated is None else spec.declaration.stated.earlier.values()
    for function in filter(None, [spec.function, spec.no_op.answer, *earlier]):
        used = _outside_names(as_written(function))
        if used is None or not HEAPQ_NAMES.isdisjoint(used):
            return True
    return False


def _outside_names(handler: Callable[..., object]) -> frozenset[str] | None:
    """The names that a handler may use from outside its program, such as "floor" for `math.floor`.

    Returns None if some of its source is missing, or cannot be followed.
    """
    names, layers = names_for(handler).full, _layers(handler)
    functions = [layer for layer in layers if type(layer) is FunctionType]
    if not functions:  # it is compiled
        is_ours = package(getattr(layers[0], "__module__", None)) == "pyraft_fast"
        return frozenset() if is_ours else None
    for function in functions:
        module = str(function.__globals__.get("__name__"))
        is_library = file_of(module) and names.module(module) is None
        if not (is_library or _definitions(names, function)):
            return None
    dependencies = _search(names, layers, any(type(layer) is partial for layer in layers))
    if dependencies is None or ALL_FILES in dependencies.guesses:
        return None
    return frozenset(dependencies.outside_names)


def _search(names: Names, layers: list[Any], is_wrapped: bool) -> Dependencies | None:
    """Finish a search from these layers. Returns None if it grows too large."""
    dependencies = Dependencies(names)
    try:
        for layer in layers:
            if type(layer) is FunctionType:
                for module, node in _definitions(names, layer):
                    dependencies.add_function(module, node, is_wrapped)
            for module, kind in _classes(names, layer):
                dependencies.add_owner(module, kind)
        dependencies.checksum()
    except TooMuchSource, RecursionError:
        return None
    return dependencies


def _source_in(names: Names, layers: list[Any], declarations: object) -> HandlerSource:
    functions = [layer for layer in layers if type(layer) is FunctionType]
    # The innermost function comes first. Its source includes its decorators, so their wrappers
    # usually count already when their turn comes.
    places = [_definitions(names, function) for function in reversed(functions)]
    # A partial, or a library's function, may hold arguments that appear in none of these trees.
    is_wrapped = not all(places) or any(type(layer) is partial for layer in layers)
    owners = [place for layer in layers for place in _classes(names, layer)]
    if not any(places):
        return HandlerSource(0, 0, 0, {}, [])
    return _count(names, tuple(chain(*places)), tuple(owners), is_wrapped, ascii(declarations))


@lru_cache(maxsize=64)  # the nodes of a test cluster have the same handlers
def _count(
    names: Names,
    functions: tuple[Place, ...],
    owners: tuple[ClassPlace, ...],
    is_wrapped: bool,
    declarations: str,
) -> HandlerSource:
    """Run the search from these functions and classes.

    If it grows too large, all of the program's files count instead. Then any edit changes the
    fingerprint, but the start is not held up.
    """
    dependencies = Dependencies(names)
    dependencies.add_words([declarations])
    try:
        for module, node in functions:
            dependencies.add_function(module, node, is_wrapped)
        for module, kind in owners:
            dependencies.add_owner(module, kind)
        checksum = dependencies.checksum()
    except TooMuchSource, RecursionError:
        dependencies = Dependencies(names)
        for module, node in functions:
            dependencies.add_words([declarations, *spell(node)])
            dependencies.add_files(module)
        checksum = dependencies.checksum()
    named_checksum = dependencies.named_checksum()
    return HandlerSource(
        checksum,
        named_checksum,
        named_checksum,
        dependencies.checksums_by_name(),
        sorted(dependencies.guesses),
        dependencies.has_overlooked,
    )


def _layers(handler: object) -> list[Any]:
    """A handler and all that it wraps, outermost first."""
    layers = [bare(handler)]  # `bare` removes our own wrapper from a built-in command
    for layer in layers:  # the list grows while we loop
        for inner in _inside(layer):
            if len(layers) < LAYERS_MAX and not any(inner is known for known in layers):
                layers.append(inner)
    return layers


def _inside(layer: Any) -> list[object]:
    """Return the objects that one layer wraps or encloses.

    We use `type` and `getattr_static`, because `isinstance` or `getattr` would make a lazy proxy
    load its object, and so run the program's code.
    """
    if type(layer) is MethodType:
        return [layer.__self__, layer.__func__]
    if issubclass(type(layer), partial):
        return [layer.func]
    held = [inspect.getattr_static(type(layer), "__call__", None)]
    if type(layer) is FunctionType:
        for cell in layer.__closure__ or ():
            with contextlib.suppress(ValueError):  # not assigned yet
                held.append(cell.cell_contents)
    wrapped = inspect.getattr_static(layer, "__wrapped__", None)
    functions: list[object] = [value for value in held if type(value) is FunctionType]
    return functions if wrapped is None else [*functions, wrapped]


def _definitions(names: Names, function: FunctionType) -> list[Place]:
    """Find a function's tree by its name and line, or return [] if it is not in the program.

    Lambdas that share a line cannot be told apart, so all of them are returned.

    `functools.wraps` replaces a function's name and module, but not its code or its globals.
    """
    module, code = names.module(str(function.__globals__.get("__name__"))), function.__code__
    if module is None:
        return []
    return [
        (module, node)
        for node in definitions(module.tree)
        if isinstance(node, (*FUNCTIONS, ast.Lambda))
        and (getattr(node, "name", "<lambda>"), first_line(node))
        == (code.co_name, code.co_firstlineno)
    ]


def _classes(names: Names, layer: object) -> list[ClassPlace]:
    """Find the program's definitions of an object's class, or of the object if it is a class."""
    kind: Any = layer if issubclass(type(layer), type) else type(layer)
    module = names.module(kind.__module__)
    if module is None:
        return []
    classes = [node for node in definitions(module.tree) if isinstance(node, ast.ClassDef)]
    return [(module, node) for node in classes if node.name == kind.__name__]
