"""Computes a fingerprint of a handler's code, so that nodes can tell whether theirs match.

The fingerprint covers the function's syntax tree and, recursively, the functions, classes and
literal constants that it uses from the same program. It ignores comments, docstrings, layout,
function names and the Python version. It also ignores computed constants such as `PORT =
int(environ["PORT"])`, which may legitimately differ between nodes.

Each source file is read once per process. Without source, the fingerprint is 0, meaning unknown.

Logs and older releases have these numbers, so they must never change. From agreement level 4 on,
commands are compared by `reach` instead. Some Pythons gave earlier releases other numbers for the
same source, which `in_other_dialects` reproduces.
"""

import ast
import inspect
import sys
import sysconfig
import zlib
from collections.abc import Callable, Iterator
from contextvars import ContextVar
from enum import Enum, auto
from functools import lru_cache, partial
from pathlib import Path
from types import CellType, FunctionType, ModuleType
from typing import Any, Final, TypeGuard, cast

from pyraft_fast._native._raw_text import TextReplies
from pyraft_fast.errors import program_frames

DEFINITIONS_MAX: Final = 500  # how many definitions we follow from one handler
LIBRARY_FOLDERS: Final = tuple(
    path
    for name in ("stdlib", "platstdlib", "purelib", "platlib")
    if (path := sysconfig.get_paths().get(name))
)
_NAMELESS: Final = ("name", "decorator_list", "returns", "type_comment", "type_params", "kind")
_LITERALS: Final = (
    ast.Constant, ast.Tuple, ast.List, ast.Set, ast.Dict, ast.UnaryOp, ast.BinOp, ast.operator,
    ast.unaryop, ast.expr_context,
)  # fmt: skip


class Dialect(Enum):
    """A way in which releases up to 0.11 have spelled a syntax tree, depending on their Python."""

    USUAL = auto()
    PYTHON_3_15 = auto()  # an ordinary import has the field `is_lazy`, which is 0
    EARLY_PYTHON_3_12 = auto()  # the format in f"{name:{width}}" ends with an empty text


_dialect: Final = ContextVar("dialect", default=Dialect.USUAL)


def in_other_dialects[T](compute: Callable[[], T]) -> list[T]:
    """The results that `compute` gives with fingerprints in each dialect but the usual one.

    We recognize these numbers in logs and from peers, but never announce or store them.
    """
    results = []
    for dialect in (Dialect.PYTHON_3_15, Dialect.EARLY_PYTHON_3_12):
        with _dialect.set(dialect):
            results.append(compute())
    return results


def fingerprint(function: Callable[..., object]) -> int:
    """Return a positive fingerprint of `function`, or 0 if its source is unavailable."""
    found = unwrapped(function)
    if not found:
        return 0
    home = package(found[0].__module__)
    seen: set[Any] = set()
    total = 0
    while found:
        one = found.pop()
        if one in seen or len(seen) >= DEFINITIONS_MAX:
            continue
        seen.add(one)
        tree = tree_of(one)
        if tree is None:
            return 0
        total += zlib.crc32(serialized(tree).encode("utf-8", "surrogatepass"))
        for value in _named(one, tree):
            if is_instance(value, ast.AST):
                total += zlib.crc32(serialized(value).encode("utf-8", "surrogatepass"))
            elif _is_definition(value) and is_program(value.__module__, home):
                found.append(value)
    return total % (2**32 - 1) + 1


def is_instance[T](value: object, kind: type[T]) -> TypeGuard[T]:
    """Like `isinstance`, but false for a lazy object that cannot load, such as Django's settings.

    Asking `type(value)` would change the fingerprints of code that uses a proxy for a function.
    """
    try:
        return isinstance(value, kind)
    except Exception:
        return False


def _is_definition(value: object) -> TypeGuard[FunctionType | type]:
    return is_instance(value, FunctionType) or is_instance(value, type)


def bare(value: Any) -> Any:
    """A built-in command's own function for the one in its table entry, or else `value` itself."""
    return value.function if type(value) is TextReplies else value


def unwrapped(function: object) -> list[FunctionType | type]:
    """Unwrap partials, bound methods and decorators to find the underlying functions."""
    if isinstance(function, partial):
        return unwrapped(function.func)
    function = bare(getattr(function, "__func__", function))
    if isinstance(function, type):
        return [function]
    if not isinstance(function, FunctionType):
        call = vars(type(function)).get("__call__")
        return [call] if isinstance(call, FunctionType) else []
    wrapped = [bare(cell.cell_contents) for cell in function.__closure__ or () if _is_filled(cell)]
    return [function, *(value for value in wrapped if is_instance(value, FunctionType))]


def _is_filled(cell: CellType) -> bool:
    try:
        return cell.cell_contents is not None
    except ValueError:
        return False


def package(module: str | None) -> str:
    """The outermost package of a module. A generated function may have no module."""
    return (module or "").partition(".")[0]


def is_program(module: str, home: str) -> bool:
    """Whether a module belongs to the program of package `home`, and not to a library."""
    path = file_of(module)
    if not path or package(module) == "pyraft_fast":
        return False
    return package(module) == home or not path.startswith(LIBRARY_FOLDERS)


def is_own_exception(error: BaseException) -> bool:
    """Whether the program that raised an exception also defines its class."""
    frames = program_frames(error.__traceback__)
    home = "" if frames is None else package(str(frames.tb_frame.f_globals.get("__name__")))
    return isinstance(error, Exception) and is_program(type(error).__module__, home)


def mark_intended(error: BaseException) -> None:
    """Record that a caller's error stands for an exception of the program's own classes."""
    vars(error)["_is_intended"] = True


def is_intended(error: BaseException) -> bool:
    """Whether a caller's error is one of the program's own answers, such as `OutOfStock`."""
    if "_is_intended" in vars(error):
        return True
    # Most errors are ours, and this spares them a walk through their frames.
    return package(type(error).__module__) != "pyraft_fast" and is_own_exception(error)


def file_of(module: str) -> str:
    """The file that a module was loaded from, or "".

    Python deletes `__main__.__file__` after the script's last line, while a node may still be
    starting in another thread. The loader keeps the path.
    """
    home = sys.modules.get(module)
    loader = getattr(home, "__loader__", None)
    return str(getattr(home, "__file__", None) or getattr(loader, "path", ""))


def read_source(definition: ModuleType | Callable[..., object]) -> str:
    """Like `inspect.getsource`, but a missing source raises OSError under `python -W error` too."""
    try:
        return inspect.getsource(definition)
    except DeprecationWarning as warning:
        # Python 3.15 warns when it looks for the source of a module that has no file and no loader.
        raise OSError("the source is not available") from warning


def parse_source(source: str | bytes) -> ast.Module:
    """Like `ast.parse`, which drops docstrings under `python -OO`."""
    tree = compile(source, "<source>", "exec", ast.PyCF_ONLY_AST, dont_inherit=True, optimize=0)
    return cast(ast.Module, tree)


@lru_cache(maxsize=256)
def module_tree(module: str) -> ast.Module | None:
    """Parse a module's source. It is read only once, because a deployment may replace the file."""
    home = sys.modules.get(module)
    try:
        if home is None:
            return None
        if hasattr(home, "__file__") or not file_of(module).endswith(".py"):
            return parse_source(read_source(home))
        return parse_source(Path(file_of(module)).read_bytes())
    except OSError, TypeError, SyntaxError, ValueError:
        return None


@lru_cache(maxsize=256)
def definitions(module: ast.Module | None) -> list[ast.stmt | ast.expr]:
    """All classes and functions in a module. Every command looks for several of them."""
    kinds = (ast.ClassDef, ast.FunctionDef, ast.AsyncFunctionDef, ast.Lambda)
    return [node for node in ast.walk(module or ast.Pass()) if isinstance(node, kinds)]


def tree_of(value: FunctionType | type) -> ast.AST | None:
    """The definition of a function or class in its module's source."""
    module = module_tree(value.__module__)
    if module is None:
        return None
    if isinstance(value, type):
        name = value.__qualname__.rpartition(".")[2]
        for node in definitions(module):
            if isinstance(node, ast.ClassDef) and node.name == name:
                return node
        return None
    line = value.__code__.co_firstlineno
    for node in definitions(module):
        if not isinstance(node, ast.ClassDef) and first_line(node) == line:
            is_lambda = isinstance(node, ast.Lambda)
            if is_lambda == (value.__name__ == "<lambda>"):
                return node
    return None


def first_line(node: ast.stmt | ast.expr) -> int:
    """The first line of a definition, including its decorators."""
    decorators = getattr(node, "decorator_list", [])
    return int(min([node.lineno, *(decorator.lineno for decorator in decorators)]))


def serialized(tree: ast.AST) -> str:
    """A syntax tree as text, in a form that is the same in every Python version."""
    return " ".join(_words(tree))


def _words(node: object) -> Iterator[str]:
    if isinstance(node, ast.AST):
        yield type(node).__name__
        for name, value in ast.iter_fields(node):
            if name in _NAMELESS or value is None or value == []:
                continue
            if name == "is_lazy" and not value and _dialect.get() is not Dialect.PYTHON_3_15:
                continue
            if name == "body" and isinstance(value, list):
                value = _without_docstring(value)
            elif name == "format_spec" and _dialect.get() is Dialect.EARLY_PYTHON_3_12:
                value = _with_empty_end(value)
            yield name
            yield from _words(value)
        yield "."
    elif isinstance(node, list):
        for child in node:
            yield from _words(child)
    else:
        yield repr(node)


def _with_empty_end(format_spec: ast.AST) -> ast.AST:
    match format_spec:
        case ast.JoinedStr([*_, ast.FormattedValue()] as parts):
            return ast.JoinedStr([*parts, ast.Constant("")])
    return format_spec


def _without_docstring(body: list[ast.AST]) -> list[ast.AST]:
    first = body[0] if body else None
    is_text = (
        isinstance(first, ast.Expr)
        and isinstance(first.value, ast.Constant)
        and isinstance(first.value.value, str)
    )
    return body[1:] if is_text else body


def _named(value: FunctionType | type, tree: ast.AST) -> Iterator[object]:
    """Find the functions, classes and literal constants that a definition refers to."""
    known = getattr(value, "__globals__", None) or vars(sys.modules[value.__module__])
    constants = _constants(value.__module__)
    for node in ast.walk(tree):
        if isinstance(node, ast.Name):
            if node.id in constants:
                yield constants[node.id]
            else:
                yield known.get(node.id)
        elif isinstance(node, ast.Attribute) and isinstance(node.value, ast.Name):
            home = known.get(node.value.id)
            if is_instance(home, ModuleType):
                constant = _constants(home.__name__).get(node.attr) if _has_source(home) else None
                yield _attribute(home, node.attr) if constant is None else constant


def _attribute(module: ModuleType, name: str) -> object:
    try:
        return getattr(module, name)
    except Exception:  # a module's `__getattr__` may raise anything
        return None


def _has_source(module: ModuleType) -> bool:
    path = file_of(module.__name__)
    return path.endswith(".py") and not path.startswith(LIBRARY_FOLDERS)


@lru_cache(maxsize=256)
def _constants(module: str) -> dict[str, ast.AST]:
    """Find a module's top-level literal constants."""
    tree = module_tree(module)
    found: dict[str, ast.AST] = {}
    for node in () if tree is None else tree.body:
        if isinstance(node, ast.Assign):
            targets: list[ast.expr] = node.targets
        elif isinstance(node, ast.AnnAssign):
            targets = [node.target]
        else:
            continue
        value = node.value
        if value is not None and all(isinstance(part, _LITERALS) for part in ast.walk(value)):
            found.update((target.id, value) for target in targets if isinstance(target, ast.Name))
    return found
