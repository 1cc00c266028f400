"""Collects the source that a write handler depends on, which nodes compare from level 9 on.

Only source counts, because values may differ between nodes. We start at the handler with its
decorators, and follow its names, also through imports inside functions. Types are not inferred: if
counted code says `.fee`, every counted class contributes its member `fee`.

Where a name does not tell the value, all source counts that could have made it:

    a parameter of an enclosing function     every call of that function
    `self`, or an argument of `partial`      every call that makes such an object
    an object that is changed in place       every statement that changes it; see `changes`
    `getattr` with a computed name           all members of the counted classes
    `globals()`, or a module as a value      all names of that module
    `import_module`, `sys.modules`, `eval`   the program's own files, comments included
    more than `PIECES_MAX` definitions       the same

Comments, docstrings, layout, the order of definitions and the names of the program's modules do not
count. Nor does the statement that makes the `RaftNode`, since its id and address may stand there.

`checksum` covers the set of these pieces, but not which definition has which. If `Trial.fee`
returns 0 and `Standard.fee` 50, it stays the same when `Student.fee` goes from 50 to 0. So from
level 10 on, nodes compare `named_checksum`, which counts each definition under its name.

With `Names.is_full`, a member also counts if source names it without a dot: in a class pattern, in
`__match_args__` or in `hasattr`. That gives the fingerprint `full_source`.

Agreements hold all these checksums, so a change to what counts needs a new fingerprint.

`handlers` calls `add_function` for each function of the handler, `add_owner` for the class of each
object that it is bound to, and then `checksum`.
"""

import ast
import builtins
import copy
import os
import re
import zlib
from collections import Counter, deque
from collections.abc import Callable, Hashable, Iterable
from functools import partial
from typing import Final, NamedTuple

from pyraft_fast._commands.fingerprint import package
from pyraft_fast._commands.sources import changes
from pyraft_fast._commands.sources.modules import (
    DEFINITIONS,
    FUNCTIONS,
    Place,
    SourceModule,
    Variable,
)
from pyraft_fast._commands.sources.names import Names, Target
from pyraft_fast._commands.sources.spelling import spell

PIECES_MAX: Final = 500  # definitions and statements that are followed from one handler
# A method with another decorator, such as a validator, may run without being named.
CALLED_BY_NAME: Final = {
    "abstractmethod",
    "cached_property",
    "classmethod",
    "property",
    "staticmethod",
}
# Base classes from these packages call no methods behind our back. One from any other library may,
# as `JSONEncoder` calls `default`, so all methods of its subclasses count.
PASSIVE_BASES: Final = {"abc", "pyraft_fast", "typing"}
# Code that uses one of these can reach any attribute without naming it.
ANY_MEMBER: Final = {
    "__dict__", "__getattribute__", "getattr", "inspect.getmembers", "operator.attrgetter",
    "operator.methodcaller", "vars",
}  # fmt: skip
# Code that uses one of these can reach any module without an import statement.
ANY_MODULE: Final = {
    "__import__", "eval", "exec", "importlib.import_module", "importlib.util.module_from_spec",
    "pkgutil.resolve_name", "pydoc.locate", "runpy.run_module", "runpy.run_path", "sys.modules",
    "django.utils.module_loading.import_string", "werkzeug.utils.import_string",
}  # fmt: skip
# The fields of compound statements that decide whether their bodies run, and with which values.
HEADER_FIELDS: Final = ("test", "target", "iter", "items", "subject", "pattern", "guard", "type")
ALL_FILES: Final = "all of the program's files"  # a guess
OWN_CODE: Final = "its own code"  # labels the handler in messages, since its name does not count


class Definition(NamedTuple):
    """A function, class or assignment that counts. `path` and `line` tell equal ones apart."""

    name: str
    checksum: int
    path: str
    line: int


class TooMuchSource(Exception):
    """A handler reaches so much of its program that following it would hold up the start."""


class Dependencies:
    """The source of one handler. Add its parts, and then call `checksum`. Raises TooMuchSource.

    This is a search with work lists. Counting a piece of source (`_add_tree`) visits the names in
    it, and each name may add work of three kinds:

    - `_steps` count the definitions that names lead to.
    - `_members` are the methods and fields of counted classes. Each waits until its name appears in
      `_attributes`, which holds every `.name` in the counted source.
    - `_searches` go the other way, from a variable to the code that calls or changes it. They run
      when no steps are left, so that they can skip source that counts anyway.

    The order of this work can affect the checksum, so it must stay as it is.
    """

    def __init__(self, names: Names) -> None:
        self._names = names
        self._checksums: set[int] = set()  # one for each distinct piece of counted source
        self._by_name: dict[str, set[int]] = {}  # the same, by the label that messages use
        self._definitions: set[Definition] = set()
        self.guesses: set[str] = set()  # what counts only because it may matter, for a message
        self._seen: set[Hashable] = set()  # work that is done, so that cycles end
        self._counted: set[ast.AST] = set()  # trees that count with all that is inside them
        self._steps: deque[Callable[[], object]] = deque()
        self._searches: list[Callable[[], None]] = []
        self._attributes: set[str] = set()
        self._members: list[tuple[str, Place]] = []
        self._classes: list[Variable] = []  # counted classes whose subclasses do not count yet
        self.has_overlooked = False  # more may count with `Names.is_full`
        self.globals_used: set[tuple[str, str]] = set()  # by module and name, such as "rates.FEE"
        self.outside_names: set[str] = set()  # those of unknown or libraries' objects, as "floor"

    def checksum(self) -> int:
        """Finish the search, and return a checksum of 32 bits. It is never 0 (unknown)."""
        self._follow_names()
        while self._searches:
            searches, self._searches = self._searches, []
            for search in searches:
                search()
            self._follow_names()
        # A sum ignores the order of the pieces. The rest maps it to the range 1 to 2**32 - 1.
        return sum(self._checksums) % (2**32 - 1) + 1

    def named_checksum(self) -> int:
        """Like `checksum`, but it also changes if a definition takes the source of another."""
        of_pieces = self.checksum()
        definitions = sorted((one.name, one.checksum) for one in self._definitions)
        return zlib.crc32(ascii([of_pieces, definitions]).encode()) or 1

    def checksums_by_name(self) -> dict[str, int]:
        """A checksum for each name such as `Student.fee`, so that a message can say what differs.

        Call `checksum` first.
        """
        sums = {name: sum(checksums) for name, checksums in self._by_name.items()}
        # A set holds equal definitions from several modules only once, so add each of them too.
        for definition in self._definitions:
            sums[definition.name] += definition.checksum
        return sums

    def _follow_names(self) -> None:
        """Run all steps, and count the members that they name, until nothing new turns up."""
        while self._steps:
            while self._steps:
                self._steps.popleft()()

            members, self._members = self._members, []
            for name, place in members:
                if name in self._attributes:
                    self._add_places([place])
                elif self._attributes & ANY_MEMBER:
                    self._add_places([place], "all members of its classes")
                else:
                    self._members.append((name, place))

            # With `Plan.__subclasses__()`, code can reach classes that it never names.
            while self._classes and "__subclasses__" in self._attributes:
                self._searches.append(partial(self._add_subclasses, self._classes.pop()))

    def _is_new(self, *key: Hashable) -> bool:
        """Return True the first time that this key is passed, and False from then on."""
        is_new = key not in self._seen
        self._seen.add(key)
        return is_new

    def _is_counted(self, module: SourceModule, node: ast.AST) -> bool:
        return not self._counted.isdisjoint(module.ancestors(node))

    # The parts of a handler

    def add_function(self, module: SourceModule, node: ast.AST, is_wrapped: bool) -> None:
        """Count one of a handler's functions, unless it lies in source that counts already.

        Its name is left out, so renaming it changes nothing. `is_wrapped` says that the handler has
        a wrapper whose source we do not read. That may hold arguments, as `partial(pay, fee=3)`
        does, so the calls that take this function count too.
        """
        if self._is_counted(module, node):
            return
        self._counted.add(node)
        nameless = copy.copy(node)
        if isinstance(node, FUNCTIONS) and isinstance(nameless, FUNCTIONS):
            nameless.name = ""
            if is_wrapped:
                self._searches.append(partial(self._add_wrapping, module.defined_by(node)))
        elif is_wrapped and (call := changes.receiving_call(module, node)):
            # A lambda has no name to search for, so its wrapper is the call around it.
            self._add_places([(module, call)])
        self._steps.append(partial(self._add_tree, module, nameless, OWN_CODE))
        self._follow_names()

    def add_owner(self, module: SourceModule, node: ast.ClassDef) -> None:
        """Count the class of the object that a handler is bound to, and what makes such objects."""
        uses = self._names.uses(module.defined_by(node))
        if any(changes.is_decorator(*use) and self._is_counted(*use) for use in uses):
            return  # the class is a decorator of counted code, which includes its arguments
        self._steps.append(partial(self._add_class, module, node))
        for kind in self._names.lineage(module, node):
            if not isinstance(kind, str):
                # A statement such as `self.fee = 3`, in any method, counts once `.fee` is used.
                self._members += changes.own_attributes(*kind)
        self._searches.append(partial(self._add_calls, module.defined_by(node)))

    def add_files(self, module: SourceModule) -> None:
        """Count the files of the program that has this module."""
        if self._is_new("files", module):
            self.guesses.add(ALL_FILES)
            self._add_checksum(self._names.files_checksum(module), "one of the program's files")

    def add_words(self, words: Iterable[str], name: str = OWN_CODE) -> int:
        """Count some ASCII text, and return its checksum."""
        checksum = zlib.crc32(" ".join(words).encode())
        self._add_checksum(checksum, name)
        return checksum

    def _add_checksum(self, checksum: int, name: str) -> None:
        self._checksums.add(checksum)
        self._by_name.setdefault(name, set()).add(checksum)

    # Pieces of source

    def _add_places(self, places: Iterable[Place], guess: str = "") -> None:
        """Queue statements or expressions to be counted, numbered in order within each module.

        The position matters because `FEE = 1; FEE = 2` differs from `FEE = 2; FEE = 1`. If the
        places are a guess, `guess` describes them for the user's warning.
        """
        positions = Counter[SourceModule]()
        for module, node in places:
            positions[module] += 1
            self._steps.append(partial(self._add_place, module, node, positions[module], guess))
            # A call without arguments, or source that counts anyway, is not worth a warning.
            is_bare_call = isinstance(node, ast.Call) and not (node.args or node.keywords)
            if guess and not (is_bare_call or self._is_counted(module, node)):
                self.guesses.add(guess)

    def _add_place(self, module: SourceModule, node: ast.AST, position: int, guess: str) -> None:
        """Count one statement or expression, with the conditions under which it runs."""
        if not self._is_new("place", node, position):
            return
        parts = [position, _conditions(module, node)]
        if isinstance(node, ast.ClassDef):
            self._add_class(module, node)
            parts.append(node.name)
        elif isinstance(node, (ast.expr, *FUNCTIONS)) or not hasattr(node, "body"):
            self._counted.add(node)
            parts.append(node)
        else:  # a `for` or `with` that binds a name
            parts.append(_header(node))

        if isinstance(node, DEFINITIONS) or (isinstance(node, ast.stmt) and not guess):
            self._add_definition(module, node, parts)
        else:
            # A mere use, such as the call `Settings()`, counts once however many modules have it.
            # Otherwise nodes would differ only because one has imported more of the program.
            self._add_tree(module, parts, guess or OWN_CODE)

    def _add_definition(self, module: SourceModule, node: ast.stmt, tree: object) -> None:
        """Count `tree`, and record it under the name that `node` defines, for `named_checksum`."""
        name = _qualified_name(module, node)
        checksum = self._add_tree(module, tree, name)
        # The main script may be imported a second time under its name, and must not count twice.
        path = os.path.realpath(module.path)
        self._definitions.add(Definition(name, checksum, path, node.lineno))

    def _add_tree(self, module: SourceModule, tree: object, name: str) -> int:
        """Count a tree, queue all that it names, and return its checksum. `name` labels it."""
        if len(self._checksums) > PIECES_MAX:
            raise TooMuchSource
        return self.add_words(spell(tree, partial(self._visit, module)), name)

    def _add_class(self, module: SourceModule, node: ast.ClassDef) -> None:
        """Count a class's header and fields. Most methods wait until counted source names them."""
        if not self._is_new("class", node):
            return
        bases = {
            package(base) for base in self._names.lineage(module, node) if isinstance(base, str)
        }

        whole: list[object] = [node.bases, node.keywords, node.decorator_list]
        for member in node.body:
            if isinstance(member, FUNCTIONS):
                if bases - PASSIVE_BASES or self._runs_unnamed(module, member):
                    self._add_places([(module, member)])
                else:
                    self._members.append((member.name, (module, member)))
                if member.name == "__init_subclass__":
                    self._attributes.add("__subclasses__")
            elif "pyraft_fast" in bases and isinstance(member, ast.AnnAssign):
                # A machine stores each field separately, so only the named ones matter. An object
                # of any other class is stored as one value, which depends on all its fields.
                self._members.append((ast.unparse(member.target), (module, member)))
            else:
                whole.append(member)
                self._add_undotted(_match_args(member))

        # A metaclass, like `__init_subclass__`, may keep a registry of subclasses, through which
        # the handler can reach them. So we act as if the source had said `__subclasses__`.
        if any(keyword.arg == "metaclass" for keyword in node.keywords):
            self._attributes.add("__subclasses__")
        self._classes.append(module.defined_by(node))
        self._add_definition(module, node, whole)

    def _runs_unnamed(
        self, module: SourceModule, method: ast.FunctionDef | ast.AsyncFunctionDef
    ) -> bool:
        """Whether a method may run although no source names it, like `__eq__` or a validator."""
        if method.name.startswith("__") and method.name.endswith("__"):
            return True
        if any(self._is_ours(module, one) for one in method.decorator_list):
            return False
        decorators = {ast.unparse(one).rpartition(".")[2] for one in method.decorator_list}
        return bool(decorators - CALLED_BY_NAME)

    def _is_ours(self, module: SourceModule, decorator: ast.AST) -> bool:
        """Whether a decorator comes from pyraft-fast."""
        targets = self._names.resolve(module, getattr(decorator, "func", decorator))
        return any(isinstance(one, str) and package(one) == "pyraft_fast" for one in targets)

    # Following names

    def _visit(self, module: SourceModule, node: ast.AST) -> object:
        """Follow what a node names, and return what to spell in its place."""
        match node:
            case ast.FunctionDef() | ast.AsyncFunctionDef():
                # Leave out pyraft-fast's own decorators, whose options `source_of` gets as
                # `declarations`. The tree is cached, so we change a copy.
                node = copy.copy(node)
                node.decorator_list = [
                    one for one in node.decorator_list if not self._is_ours(module, one)
                ]
            case ast.Import() | ast.ImportFrom():
                return None  # what it imports counts where it is used
            case ast.Call(ast.Name("getattr"), [holder, ast.Constant(str(name)), *default]):
                self._attributes.add(name)
                # A literal name is as good as `holder.name`. Returning "getattr" as text keeps it
                # from being visited as a name, which would make all members count.
                return ["getattr", holder, name, default]
            case ast.Call(ast.Name("hasattr"), [_, ast.Constant(str(name))]):
                self._add_undotted([name])
            case ast.MatchClass(kwd_attrs=attributes):
                self._add_undotted(attributes)
            case ast.Call(callee) if self._names.makes_node(module, callee):
                return "node"  # its arguments, such as the node's id, must not count
            case ast.Name(name) | ast.Attribute(_, name):
                return self._visit_name(module, node, name)
            case ast.arg(annotation=ast.expr() as hint) | ast.AnnAssign(annotation=hint):
                self._add_quoted_types(module, hint)
        return node

    def _add_undotted(self, attributes: list[str]) -> None:
        """Counted source uses these attributes, although it has no dot before their names."""
        if self._names.is_full:
            self._attributes.update(attributes)
        elif attributes:
            self.has_overlooked = True

    def _visit_name(self, module: SourceModule, node: ast.AST, name: str) -> object:
        """Queue the definitions behind a name or attribute, and return what to spell for it."""
        targets = self._names.resolve(module, node)
        if targets and (dotted := _global_name(module, node)):
            self.globals_used.add((module.name, dotted))
        for target in targets or [name]:
            if isinstance(target, str):
                self.outside_names.add(target.rpartition(".")[2])
        if isinstance(node, ast.Attribute) and not targets:
            # We do not know the type of `plan` in `plan.fee`, so any counted class may supply it.
            self._attributes.add(name)
            if self._may_be_node(module, node.value) and self._is_new("of the node", name):
                self._searches.append(partial(self._add_node_member, name))
            return node

        # Code that only writes to an object, as in `SEEN.add(x)`, does not depend on its contents.
        is_read = not changes.is_written(module, node)
        for target in targets:
            self._add_target(module, target, is_read)
        if not targets and hasattr(builtins, name):
            self._add_target(module, name, is_read)

        # A name that nothing binds may have been made with `globals()[name] = ...`.
        is_generated = not (hasattr(builtins, name) or name.startswith("__"))
        if not targets and (name == "globals" or (is_generated and "globals" in module.mentions)):
            self._add_module(module)

        # A library's source does not count, so we spell the full name. Otherwise it would go
        # unnoticed if `from math import floor as cut` became `from math import ceil as cut`.
        libraries = [
            one for one in targets if isinstance(one, str) and package(one) != "pyraft_fast"
        ]
        return sorted(set(libraries)) or name

    def _may_be_node(self, module: SourceModule, node: ast.expr) -> bool:
        """Whether an expression may be the `RaftNode`. Any parameter but `self` or `cls` may."""
        if not isinstance(node, ast.Name) or node.id in ("self", "cls"):
            return False
        variable = module.variable(node)
        is_parameter = any(isinstance(binding, ast.arg) for binding in variable.bindings)
        return is_parameter or self._names.is_node(variable)

    def _add_quoted_types(self, module: SourceModule, hint: ast.AST) -> None:
        """Count the program's types that an annotation names in strings, as in `list["Order"]`."""
        for node in ast.walk(hint):
            if isinstance(node, ast.Constant) and isinstance(node.value, str):
                # Take each dotted name: "shop.Order | None" gives "shop.Order" and "None".
                for dotted in re.findall(r"[\w.]+", node.value):
                    for target in self._names.resolve_text(module, dotted):
                        if isinstance(target, Variable):
                            self._add_target(module, target, True)

    def _add_target(self, module: SourceModule, target: Target, is_read: bool) -> None:
        """Count what a name refers to. Of libraries, only the tools of reflection add anything."""
        if isinstance(target, SourceModule):
            self._add_module(target)
        elif isinstance(target, Variable):
            self._add_variable(target, is_read)
        elif target in ANY_MEMBER:
            # `_follow_names` finds it there, and then counts all members.
            self._attributes.add(target)
        elif target in ANY_MODULE or target.startswith("sys.modules."):
            self._add_module(module)
            self.add_files(module)

    def _add_variable(self, variable: Variable, is_read: bool) -> None:
        """Count the statements that bind a variable and, if it is read, those that change it.

        A local variable of counted code needs nothing more. The `RaftNode` is left out on purpose.
        """
        module = variable.module
        if self._is_counted(module, variable.scope) or self._names.is_node(variable):
            return
        if is_read:
            self._searches.append(partial(self._add_changes, variable))
        if not self._is_new("variable", variable):
            return

        if not variable.bindings:  # such as `rates.__dict__`, or a name from `__getattr__`
            self._add_module(module)
        bindings = [node for node in variable.bindings if not isinstance(node, ast.arg)]
        self._add_places((module, module.statement(node)) for node in bindings)
        if len(bindings) < len(variable.bindings):  # it is a parameter of an enclosing function
            self._searches.append(partial(self._add_arguments, module, variable.scope))

    # Where names do not tell the value

    def _add_module(self, module: SourceModule) -> None:
        """Count all global names of a module, because we cannot tell which of them are used."""
        if not self._is_new("module", module):
            return
        self.guesses.add(f"all of {module.path}")
        for scope, name in module.bindings:
            if scope is module.tree and name != "*":
                self.globals_used.add((module.name, name))
                for target in self._names.origins(Variable(module, scope, name)):
                    if not isinstance(target, str):
                        self._steps.append(partial(self._add_target, module, target, True))
        self._add_places(
            (module, module.statement(use)) for use in module.mentions.get("globals", ())
        )
        for other in self._names.included_in(module):
            self._add_module(other)

    def _add_arguments(self, module: SourceModule, function: ast.AST) -> None:
        """Count a function's defaults and calls, because counted code uses one of its parameters.

        For example, a handler that `make_handler(fee=3)` returns depends on that call.
        """
        if self._is_counted(module, function) or not self._is_new("arguments", function):
            return
        if not isinstance(function, FUNCTIONS):  # a lambda
            self._add_places([(module, module.statement(function))])
            if isinstance(assignment := module.parents[function], ast.Assign):
                for variable in self._variables(module, assignment.targets):
                    self._add_calls(variable)
            return

        self._steps.append(partial(self._add_definition, module, function, function.args))
        outer = next(module.scopes(function))
        if isinstance(outer, ast.ClassDef):
            # A method gets `self` from the calls of its class. Its own calls can be found only by
            # its name.
            self._add_calls(module.defined_by(outer))
            calls = [
                changes.chain_from(module, use)[-1]
                for use in module.mentions.get(function.name, ())
            ]
            self._add_places([(module, call) for call in calls], f"every call of {function.name}")
            return

        self._add_calls(module.defined_by(function))
        if isinstance(outer, FUNCTIONS):  # which may return it, as a decorator with arguments does
            self._add_arguments(module, outer)

    def _add_calls(self, variable: Variable) -> None:
        """Count the places that call a function or class, or pass it on to code that may."""
        if self._names.is_node(variable) or not self._is_new("calls", variable):
            return
        places: list[Place] = []
        for module, use in self._names.uses(variable):
            chain, statement = changes.chain_from(module, use), module.statement(use)
            if changes.is_decorator(module, use) or use in getattr(statement, "bases", ()):
                places.append((module, statement))
            elif any(isinstance(link, ast.Call) for link in chain):
                places.append((module, chain[-1]))
            elif call := changes.receiving_call(module, use):
                places.append((module, call))
            elif isinstance(statement, ast.Assign) and len(chain) == 1:  # an alias, or a table
                for holder in self._variables(module, statement.targets):
                    self._add_calls(holder)

            # After `shop = Shop()`, a later `shop.fee = 3` matters as much as an argument.
            if isinstance(statement, ast.Assign) and statement.value is chain[-1]:
                for result in self._variables(module, statement.targets):
                    self._add_changes(result)
        self._add_places(places, f"every call of {variable.name}")

    def _variables(self, module: SourceModule, targets: list[ast.expr]) -> list[Variable]:
        return [module.variable(target) for target in targets if isinstance(target, ast.Name)]

    def _add_wrapping(self, variable: Variable) -> None:
        """Count the calls that take a function as an argument, such as `partial(pay, fee=3)`."""
        uses: Iterable[Place] = self._names.uses(variable)
        # We cannot resolve `shop.pay` to a method, so any mention of its name in the module counts.
        if isinstance(variable.scope, ast.ClassDef):
            uses = [
                (variable.module, use) for use in variable.module.mentions.get(variable.name, ())
            ]
        calls = [
            (module, call) for module, use in uses if (call := changes.receiving_call(module, use))
        ]
        self._add_places(calls, f"every call that takes {variable.name}")

    def _add_changes(self, variable: Variable) -> None:
        """Count the statements that change a variable's object in place, under any name."""
        if self._names.is_node(variable) or not self._is_new("changes", variable):
            return
        places: list[Place] = []
        # For a function or class, the pattern skips the modules that only call it, to save parsing.
        is_definition = all(isinstance(binding, DEFINITIONS) for binding in variable.bindings)
        uses = self._names.uses(variable, changes.AFTER_DEFINITION if is_definition else "")
        for other in changes.other_names(uses):
            self._add_changes(other)

        direct = [use for use in uses if changes.may_change(self._names, variable, *use)]
        for module, use in [*direct, *changes.indirect_writes(self._names, variable, uses)]:
            if not self._is_counted(module, use):
                places.append((module, module.statement(use)))
            # The change may be `STEPS[name] = function` inside a decorator that counts already. The
            # registry's contents then come from all the functions that have this decorator.
            for scope in module.scopes(use):
                if isinstance(scope, FUNCTIONS) and self._is_counted(module, scope):
                    places += self._decorated_by(module.defined_by(scope))
        self._add_places(places, f"all code that changes {variable.name}")

    def _decorated_by(self, variable: Variable) -> list[Place]:
        uses = [place for place in self._names.uses(variable) if changes.is_decorator(*place)]
        return [(module, module.statement(use)) for module, use in uses]

    def _add_subclasses(self, variable: Variable) -> None:
        places = [(module, module.statement(use)) for module, use in self._names.uses(variable)]
        classes = [place for place in places if isinstance(place[1], ast.ClassDef)]
        self._add_places(classes, f"all subclasses of {variable.name}")

    def _add_node_member(self, name: str) -> None:
        """Count the definitions of an attribute that the program has added to its `RaftNode`."""
        self._add_places(self._names.node_members(name))


def _global_name(module: SourceModule, node: ast.AST) -> str:
    """The text of an expression such as `rates.FEE` if it begins with a global name, or ""."""
    match node:
        case ast.Name(name) if module.variable(node).scope is module.tree:
            return name
        case ast.Attribute(holder, name) if start := _global_name(module, holder):
            return f"{start}.{name}"
    return ""


def _match_args(member: ast.stmt) -> list[str]:
    """The attributes that a statement in a class offers to patterns such as `case Order(fee)`."""
    match member:
        case ast.Assign([ast.Name("__match_args__")]) | ast.AnnAssign(ast.Name("__match_args__")):
            return [str(node.value) for node in ast.walk(member) if isinstance(node, ast.Constant)]
    return []


def _qualified_name(module: SourceModule, node: ast.stmt) -> str:
    """The name of what a statement defines, such as `Student.fee` or `LOW, HIGH`."""
    if isinstance(node, DEFINITIONS):
        names = [node.name]
    elif isinstance(node, ast.Assign):
        names = [name for target in node.targets for name in _assigned_names(target)]
    else:
        names = _assigned_names(getattr(node, "target", None))
    outer = [scope.name for scope in module.scopes(node) if isinstance(scope, DEFINITIONS)]
    return ".".join([*reversed(outer), ", ".join(names) or "<statement>"])


def _assigned_names(target: ast.AST | None) -> list[str]:
    match target:
        case ast.Name(name) | ast.Attribute(_, name):
            return [name]
        case ast.Tuple(parts) | ast.List(parts):
            return [name for part in parts for name in _assigned_names(part)]
    return []


def _header(node: ast.AST) -> list[object]:
    """Return the parts of a compound statement before its colon."""
    return [getattr(node, field, None) for field in HEADER_FIELDS]


def _conditions(module: SourceModule, node: ast.AST) -> list[object]:
    """The headers of the branches and loops around a node, within its function."""
    found: list[object] = []
    for child in module.ancestors(node):
        parent = module.parents.get(child)
        if parent is None or isinstance(parent, DEFINITIONS):
            break
        if isinstance(child, (ast.stmt, ast.match_case)) and parent is not module.tree:
            # The flag tells the `else` branch from the body, since both have the same header.
            found += [_header(parent), child in getattr(parent, "orelse", ())]
    return found
