"""Resolves the names in a program's source across its modules, without running any of it.

`modules` knows one file at a time. This module follows imports, in both directions:

    resolve   from an expression to its definition: `rates.FEE` is the variable FEE in rates.py
    uses      from a variable to all expressions that refer to it, in any module

We stop at libraries, and know their objects only by name, such as "math.floor". Parsing a large
program takes seconds, so searches first rule out modules by their plain text.

It also recognizes the program's `RaftNode`. The statement that makes it must not count, since it
may hold each node's own id and address. Attributes that the program adds to it do count.
"""

import ast
import contextlib
import os
import re
import sys
import zlib
from collections.abc import Iterator
from functools import cached_property, lru_cache
from itertools import islice
from pathlib import Path
from pkgutil import iter_modules
from typing import Final

from pyraft_fast._commands.fingerprint import file_of, package
from pyraft_fast._commands.sources.libraries import is_library
from pyraft_fast._commands.sources.modules import (
    Place,
    SourceModule,
    Variable,
    folders_of,
    load,
    path_of,
)
from pyraft_fast._commands.sources.overrules import without_overrules

FILES_MAX: Final = 2_000  # `files_checksum` ignores any further files
NODE_MAKERS: Final = ("RaftNode", "make_default_node")
NODE_CLASS: Final = re.compile(r"class \w+\([^)]*RaftNode")  # the header of a subclass
NODE_ALIAS: Final = "pyraft_fast.Node"  # another name of `RaftNode`
ALIAS_IMPORT: Final = re.compile(r"pyraft_fast(\.| import (\([^)]*|.*)| as (?s:.*)\.)\bNode\b")
LAZY_IMPORT: Final = re.compile(r"lazy +(from|import)\b|__lazy_modules__")
# The meaning of an expression. A str is the full name of something in a library.
type Target = Variable | SourceModule | str
# The modules that have run only because `lazy_imports` has loaded them.
LOADED_EARLY: Final[set[str]] = set()


class Names:
    """Resolves and caches the names of one program.

    `home` is the top-level package of the handler. It belongs to the program even if it is
    installed in site-packages, where all other packages are libraries.

    `knows_alias` makes NODE_ALIAS count as a `RaftNode`. The fingerprints of level 9 lack that.
    `is_full` asks for the rules of `full_source`, which also sees the modules in LOADED_EARLY.
    """

    def __init__(self, home: str, knows_alias: bool = False, is_full: bool = False) -> None:
        self._home = home
        self._knows_alias = knows_alias
        self.is_full = is_full
        self._modules: dict[str, SourceModule | None] = {}
        self._resolved: dict[ast.AST, list[Target]] = {}
        self._uses: dict[tuple[Variable, str], list[Place]] = {}
        self._node_members: dict[str, list[Place]] = {}

    @cached_property
    def with_alias(self) -> Names:
        """Names that know NODE_ALIAS, or these if the program does not import it."""
        is_used = any(ALIAS_IMPORT.search(module.text) for module in self.imported)
        return Names(self._home, knows_alias=True, is_full=self.is_full) if is_used else self

    @cached_property
    def full(self) -> Names:
        """The names by the rules of `full_source`."""
        return Names(self._home, is_full=True).with_alias

    def module(self, name: str) -> SourceModule | None:
        """A module of the program, or None for any other."""
        if name not in self._modules:
            path = path_of(name)
            self._modules[name] = load(name, path) if self._is_own(name, path) else None
        return self._modules[name]

    def _is_own(self, name: str, path: str) -> bool:
        if not path or package(name) == "pyraft_fast":
            return False
        # Stored fingerprints leave out any folder with such a name, and not only site-packages.
        if "-packages/" in path or is_library(path, file_of(self._home)):
            return package(name) == self._home and self._home not in sys.stdlib_module_names
        return True

    @cached_property
    def imported(self) -> list[SourceModule]:
        """The program's modules that have run. Only they can have changed a variable."""
        names = ["__main__"]
        for name, module in sys.modules.copy().items():
            if name in LOADED_EARLY and not self.is_full:
                continue
            with contextlib.suppress(AttributeError, TypeError):
                # An ordinary look at a lazy module would import it.
                variables = object.__getattribute__(module, "__dict__")
                # Skip the main script, which is listed already, and aliases of other modules.
                is_duplicate = name == "__main__" or variables.get("__name__") != name
                if not is_duplicate and self._is_own(name, variables.get("__file__")):
                    names.append(name)
        modules = [found for name in names if (found := self.module(name))]
        return sorted(modules, key=lambda module: module.path)  # nodes may import in another order

    @cached_property
    def has_lazy_imports(self) -> bool:
        """Whether any of the program's modules that have run may import lazily."""
        is_default = sys.get_lazy_imports() == "all"
        return is_default or any(LAZY_IMPORT.search(module.text) for module in self.imported)

    def files_checksum(self, module: SourceModule) -> int:
        """Checksum all Python files of a module's outermost package, or else of its folder tree.

        Their text counts as it is, because parsing a large program takes many seconds. Libraries
        may be installed in that folder tree, and do not count.
        """
        # Go up one folder for each dot: shop/tax/eu.py is in "shop.tax", and gives shop/.
        root = Path(module.path).absolute().parents[module.package.count(".")]
        return _files_checksum(root, "" if module.package else os.path.abspath(module.path))

    def resolve(self, module: SourceModule, node: ast.AST) -> list[Target]:
        """Return what a name such as `FEE` or `rates.FEE` refers to. Other expressions give [].

        There may be several targets, as when both branches of an `if` import the name.
        """
        if node not in self._resolved:
            self._resolved[node] = self._resolve(module, node)
        return self._resolved[node]

    def _resolve(self, module: SourceModule, node: ast.AST) -> list[Target]:
        if isinstance(node, ast.Name):
            return self.origins(module.variable(node))
        if isinstance(node, ast.Attribute):
            holders = self.resolve(module, node.value)
            return [found for holder in holders for found in self._member(holder, node.attr, ())]
        return []

    def resolve_text(self, module: SourceModule, dotted: str) -> list[Target]:
        """Like `resolve`, for a global name in a quoted annotation."""
        first, *others = dotted.split(".")
        found = self.origins(Variable(module, module.tree, first))
        for name in others:
            found = [member for holder in found for member in self._member(holder, name, ())]
        return found

    def included_in(self, module: SourceModule) -> list[SourceModule]:
        """The modules that add to the names of a module: its submodules, and its `import *`."""
        names = []
        for alias in Variable(module, module.tree, "*").bindings:
            if isinstance(statement := module.parents[alias], ast.ImportFrom):
                names.append(module.imported_from(statement))
        names += [f"{module.name}.{found.name}" for found in iter_modules(folders_of(module.name))]
        return [other for name in names if (other := self.module(name))]

    def origins(self, variable: Variable, passed: tuple[Variable, ...] = ()) -> list[Target]:
        """Follow a variable through imports. An unbound name, such as `len`, gives [].

        `passed` holds the variables on the way here, so that circular imports end.
        """
        if variable in passed:
            return []
        module, scope, name = variable
        aliases = variable.imports
        # The variable is an origin itself if anything other than an import binds it.
        found: list[Target] = [variable] if len(aliases) < len(variable.bindings) else []
        for alias in aliases + Variable(module, scope, "*").imports:
            statement = module.parents[alias]
            if isinstance(statement, ast.ImportFrom):
                source = module.imported_from(statement)
                holder = self.module(source) or source
                if alias.name != "*":
                    found += self._member(holder, alias.name, (*passed, variable))
                elif isinstance(holder, SourceModule):
                    found += self.origins(Variable(holder, holder.tree, name), (*passed, variable))
            else:
                # `import a.b as c` binds the module a.b, whereas `import a.b` binds a.
                source = alias.name if alias.asname else name
                found.append(self.module(source) or source)
        return found

    def _member(self, holder: Target, name: str, passed: tuple[Variable, ...]) -> list[Target]:
        """Resolve `holder.name`. This gives [] for a variable, because its type is unknown."""
        if isinstance(holder, str):
            return [f"{holder}.{name}"]
        if isinstance(holder, Variable):
            return []
        variable = Variable(holder, holder.tree, name)
        # A name that the module does not bind may be a submodule. Failing that, we return the
        # unbound variable, for which `dependencies` counts the whole module.
        return self.origins(variable, passed) or [self.module(f"{holder.name}.{name}") or variable]

    def uses(self, variable: Variable, after: str = "") -> list[Place]:
        """The expressions that stand for a variable, in whichever module.

        It may skip the modules in which the pattern `after` never follows the name.
        """
        if (variable, after) not in self._uses:
            self._uses[variable, after] = [
                (module, node)
                for module in self._importers(variable, after)
                for node in module.mentions.get(variable.name, ())
                if variable in self.resolve(module, node)
            ]
        return self._uses[variable, after]

    def _importers(self, variable: Variable, after: str) -> list[SourceModule]:
        """The modules whose text could name a variable. The others need not be parsed."""
        found = [variable.module]
        if variable.scope is not variable.module.tree:
            return found

        # The list grows while we loop: if b imports the name from a, then c may import it from b. A
        # package's `__init__`, or a module with `import *`, can pass it on without using it.
        mention = re.compile(rf"{variable.name}\b({after})")
        for holder in found:  # it grows, because a module can pass a name on
            if variable in self.origins(Variable(holder, holder.tree, variable.name)):
                for other in self._possible_importers(holder):
                    may_pass_on = other.name == other.package or "import *" in other.text
                    if (may_pass_on or mention.search(other.text)) and other not in found:
                        found.append(other)
        return found

    def _possible_importers(self, module: SourceModule) -> list[SourceModule]:
        """The modules whose imports name this one, or that can reach it with `from . import`."""
        word = module.name.rpartition(".")[2]
        return [
            other
            for other in self.imported
            if word in other.import_words or other.package.startswith(module.name)
        ]

    def lineage(self, module: SourceModule, node: ast.AST) -> list[Place | str]:
        """Return the classes that an expression names and all their bases; a library's as a str."""
        found: list[Place | str] = []
        waiting = [(module, node)]
        while waiting:
            module, node = waiting.pop()
            if isinstance(node, ast.Subscript):  # a generic class, as in `Base[int]`
                node = node.value
            if isinstance(node, ast.ClassDef) and (module, node) not in found:
                found.append((module, node))
                waiting += [(module, base) for base in node.bases]
            for target in self.resolve(module, node):
                if isinstance(target, str):
                    found.append(target)
                elif isinstance(target, Variable):
                    classes = [one for one in target.bindings if isinstance(one, ast.ClassDef)]
                    waiting += [(target.module, one) for one in classes]
        return found

    def makes_node(self, module: SourceModule, node: ast.AST) -> bool:
        """Whether a call of this class or function gives a `RaftNode`."""
        bases = self.lineage(module, node)
        if self._knows_alias and NODE_ALIAS in bases:
            return True
        return any(isinstance(base, str) and base.endswith(NODE_MAKERS) for base in bases)

    def is_node(self, variable: Variable) -> bool:
        """Whether a variable holds a `RaftNode`, by its annotation, its assignment or its value."""
        module = variable.module
        for binding in variable.bindings:
            if (hint := getattr(binding, "annotation", None)) and self.makes_node(module, hint):
                return True
            match module.parents[binding]:
                case ast.Assign(value=call) | ast.AnnAssign(value=call) | ast.withitem(call):
                    if isinstance(call, ast.Call) and self.makes_node(module, call.func):
                        return True

        # The source does not show it for `node = build()`. For a global, we can look at the value.
        if variable.scope is not module.tree:
            return False
        value = getattr(sys.modules.get(module.name), "__dict__", {}).get(variable.name)
        return any(kind.__name__ in NODE_MAKERS for kind in type(value).__mro__)

    def node_members(self, name: str) -> list[Place]:
        """The statements that give the `RaftNode` an attribute of this name."""
        if name not in self._node_members:
            self._node_members[name] = [*self._find_node_members(name)]
        return self._node_members[name]

    def _find_node_members(self, name: str) -> Iterator[Place]:
        assignment = re.compile(rf"\.{name}\s*=[^=]")  # `.fee =`, but not `.fee ==`
        for module in self._node_makers:
            may_have_subclass = self._knows_alias or NODE_CLASS.search(module.text)
            may_be_in_subclass = may_have_subclass and name in module.text
            if not (may_be_in_subclass or assignment.search(module.text)):
                continue

            for (scope, bound), bindings in module.bindings.items():
                if bound == name and self.makes_node(module, scope):  # in the body of a subclass
                    yield from ((module, module.statement(binding)) for binding in bindings)
            for use in module.mentions.get(name, ()):
                if self._assigns_to_node(module, use):
                    yield module, module.statement(use)

    def _assigns_to_node(self, module: SourceModule, use: ast.AST) -> bool:
        """Whether this is the target of `node.fee = 3`, or of `self.fee = 3` in a subclass."""
        if not (isinstance(use, ast.Attribute) and isinstance(use.ctx, ast.Store)):
            return False
        holders = [one for one in self.resolve(module, use.value) if isinstance(one, Variable)]
        is_in_subclass = any(self.makes_node(module, scope) for scope in module.scopes(use))
        return is_in_subclass or any(map(self.is_node, holders))

    @cached_property
    def _node_makers(self) -> list[SourceModule]:
        """The imported modules whose text mentions a way to make a `RaftNode`."""
        makers = (*NODE_MAKERS, "Node") if self._knows_alias else NODE_MAKERS
        return [one for one in self.imported if any(name in one.text for name in makers)]


def names_of(home: str) -> Names:
    """The names of a program. Handlers share what it has resolved, until the next import."""
    return _names_of(home, tuple(map(id, sys.modules.copy().values())))


@lru_cache(maxsize=4)
def _names_of(home: str, module_ids: tuple[int, ...]) -> Names:
    """Cache one `Names` for each set of imported modules. `module_ids` is only the cache's key."""
    return Names(home)


@lru_cache(maxsize=16)
def _files_checksum(root: Path, script: str) -> int:
    """`script` is the program's module in the folder `root`, or "" if `root` is its package."""
    paths = (
        path
        for path in _python_files(root)
        if not script or os.path.abspath(path) == script or not is_library(path, script)
    )
    texts = (without_overrules(load("", path).text) for path in islice(paths, FILES_MAX))
    return sum(zlib.crc32(text.encode()) for text in texts)


def _python_files(root: Path) -> Iterator[str]:
    """Yield the importable Python files in and below `root`, in a fixed order.

    We do not descend below a subfolder that has none. That skips data and virtual environments.
    """
    for folder, subfolders, files in os.walk(root):
        names = sorted(name for name in files if name.endswith(".py") and name[:-3].isidentifier())
        is_searched = names or folder == str(root)
        subfolders[:] = sorted(filter(str.isidentifier, subfolders)) if is_searched else []
        yield from (os.path.join(folder, name) for name in names)
