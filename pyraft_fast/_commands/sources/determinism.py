"""Finds the usual reasons why a write handler would not do the same on every node.

`calls` gives the code that the handler runs, and `flow` says whether a value in it matters. This is
no proof of the opposite: `_server.digests` notices the handlers that differ in other ways.

A read handler can make only the mistakes that ignore the subclass of stored lists.
"""

import ast
from collections.abc import Callable, Iterable, Iterator
from functools import lru_cache
from typing import Final, NamedTuple

from pyraft_fast._commands.declarations import Source, as_written
from pyraft_fast._commands.sources.aliases import Aliases
from pyraft_fast._commands.sources.calls import CALLABLES, Reached
from pyraft_fast._commands.sources.exact_types import exact_type_tests
from pyraft_fast._commands.sources.fields import factories_in
from pyraft_fast._commands.sources.flow import Flow
from pyraft_fast._commands.sources.handlers import code_of, names_for
from pyraft_fast._commands.sources.leftovers import Leftovers
from pyraft_fast._commands.sources.modules import Place, SourceModule
from pyraft_fast._commands.sources.names import Names
from pyraft_fast._commands.sources.overrules import COMMENT, is_overruled
from pyraft_fast._commands.sources.unbound_methods import unbound_methods
from pyraft_fast._commands.spec import CommandSpec

SHOWN_MAX: Final = 10  # mistakes in one message
CODE_CHARS_MAX: Final = 60


class Mistake(NamedTuple):
    """The two parts of a refusal that stand around the place and the code."""

    what: str
    remedy: str


CLOCK: Final = Mistake(
    "reads the clock",
    "Write node.now(), or datetime.fromtimestamp(node.now(), UTC) for a date. For a duration that "
    "you only report, use time.perf_counter()",
)
RANDOM: Final = Mistake(
    "draws a random value",
    "Draw from node.random, as in node.random.choice(items). That is predictable, so let the "
    "caller pass a secret as an argument",
)
ID: Final = Mistake(
    "makes a random id",
    "Write uuid.UUID(int=node.random.getrandbits(128), version=4). If nobody may guess the id, let "
    "the caller pass it as an argument",
)
SECRET: Final = Mistake(
    "makes a secret",
    "Let the caller make it and pass it as an argument, since node.random is predictable",
)
VARIABLE: Final = Mistake(
    "changes a variable that a restart resets",
    "Keep the value in node.data, and begin a counter above the ids that are stored already. For a "
    "value that is computed once, use functools.cache, and for statistics a global dict",
)
KEPT: Final = Mistake(
    "uses a value from node.data that is kept between calls",
    "That is no longer the stored value, so fetch it from node.data in each call",
)
EXACT_TYPE: Final = Mistake(
    "tests the exact type of a stored value",
    "A stored list is an instance of a subclass of list, so use isinstance",
)
UNBOUND_METHOD: Final = Mistake(
    "changes a list through its class",
    "The node cannot see or undo such a change of a stored list. Call the method on the list "
    "itself, as in jobs.append(job), or on super() in a subclass",
)

# The functions of libraries that are a mistake
FUNCTIONS: Final = {
    **dict.fromkeys(
        (
            "time.time", "time.time_ns", "datetime.datetime.now", "datetime.datetime.utcnow",
            "datetime.datetime.today", "datetime.date.today", "django.utils.timezone.now",
            "arrow.now", "arrow.utcnow", "pendulum.now", "pendulum.today",
        ),
        CLOCK,
    ),
    **dict.fromkeys(("uuid.uuid1", "uuid.uuid4", "uuid.uuid6", "uuid.uuid7"), ID),
    **dict.fromkeys(("os.urandom", "os.getrandom", "random.SystemRandom"), SECRET),
}  # fmt: skip
# These clocks are meant for timing, so they are a mistake only if the source shows a value stored.
STOPWATCHES: Final = (
    "time.monotonic",
    "time.monotonic_ns",
    "time.perf_counter",
    "time.perf_counter_ns",
)
# These are one only if they get no more than so many arguments: no time, or no seed.
WITHOUT_ARGUMENT: Final = {
    **dict.fromkeys(("time.asctime", "time.ctime", "time.gmtime", "time.localtime"), (CLOCK, 0)),
    "time.strftime": (CLOCK, 1),
    "uuid.uuid8": (ID, 2),
}
GENERATORS: Final = ("random.Random", "numpy.random.default_rng", "numpy.random.RandomState")
CHANGING_DRAWS: Final = ("seed", "shuffle")  # they matter although they return nothing


def refusal_of(specs: list[CommandSpec]) -> str:
    """Why these commands must not be served, or "" if they may.

    Only a handler's newest version is examined. Stored entries may need the earlier ones.
    """
    of_writes: list[str] = []
    of_reads: list[str] = []
    for spec in specs:
        if spec.source is not Source.HANDLER:
            continue
        handler = as_written(spec.function)
        if spec.write:
            of_writes += [f"write handler {spec.name!r} {text}" for text in mistakes_in(handler)]
        else:
            of_reads += [f"handler {spec.name!r} {text}" for text in mistakes_in_read(handler)]

    lines = [*of_reads, *of_writes][:SHOWN_MAX]
    if of_writes:
        lines.append(
            "A write handler runs on every node and again after a restart, so it must always do "
            "the same. If the old code has stored data, keep it as an earlier version of the "
            "corrected handler: @raft.version(2, earlier={1: old_function})"
        )
    return "\n".join(lines)


def mistakes_in(handler: Callable[..., object]) -> tuple[str, ...]:
    """Describe each mistake of a write handler, with its file, its line and the remedy."""
    names = names_for(handler).full
    return _mistakes(names, *code_of(names, handler))


def mistakes_in_read(handler: Callable[..., object]) -> tuple[str, ...]:
    """The same for a handler that only one node runs, and that may therefore read the clock."""
    names = names_for(handler).full
    return _mistakes_of_read(names, *code_of(names, handler))


@lru_cache(maxsize=256)
def _mistakes(
    names: Names, functions: tuple[Place, ...], owners: tuple[Place, ...]
) -> tuple[str, ...]:
    return described(_Search(names, Reached(names, functions, owners)).mistakes())


@lru_cache(maxsize=256)
def _mistakes_of_read(
    names: Names, functions: tuple[Place, ...], owners: tuple[Place, ...]
) -> tuple[str, ...]:
    reached = Reached(names, functions, owners)
    return described(_mistakes_with_lists(names, reached, Aliases(names, reached)))


def _mistakes_with_lists(
    names: Names, reached: Reached, aliases: Aliases
) -> Iterator[tuple[Mistake, Place]]:
    yield from ((EXACT_TYPE, place) for place in exact_type_tests(reached, aliases))
    yield from ((UNBOUND_METHOD, place) for place in unbound_methods(names, reached, aliases))


def changing_values(names: Names, reached: Reached) -> Iterator[tuple[Mistake, Place]]:
    """The places at which the result of any function depends on a clock or on chance."""
    return _Search(names, reached).draws(is_any_clock_refused=True)


def described(mistakes: Iterable[tuple[Mistake, Place]]) -> tuple[str, ...]:
    """A text for each mistake that no comment overrules. It follows the name of its command."""
    texts = (
        f"{mistake.what} in {module.path}, line {getattr(node, 'lineno', 0)}: "
        f"{ast.unparse(node)[:CODE_CHARS_MAX]}. {mistake.remedy}. "
        f"If the line is right as it is, end it with the comment '{COMMENT}'."
        for mistake, (module, node) in mistakes
        if not is_overruled(module, node)
    )
    return tuple(dict.fromkeys(texts))


class _Search:
    def __init__(self, names: Names, reached: Reached) -> None:
        self._names = names
        self._reached = reached
        self._flow = Flow(names, reached)

    def mistakes(self) -> Iterator[tuple[Mistake, Place]]:
        leftovers = Leftovers(self._names, self._reached, self._flow)
        yield from ((KEPT, place) for place in leftovers.kept())
        yield from ((VARIABLE, place) for place in leftovers.counters())
        yield from _mistakes_with_lists(self._names, self._reached, self._flow.aliases)
        for module, node in self._reached.nodes:
            is_assigned = self._assigns_lasting_variable(module, node)
            if is_assigned and not self._flow.is_in_logger(module, node):
                yield VARIABLE, (module, module.statement(node))
        yield from self.draws(is_any_clock_refused=False)

    def draws(self, *, is_any_clock_refused: bool) -> Iterator[tuple[Mistake, Place]]:
        """The values from a clock or from chance that matter."""
        is_misused = self._flow.matters if is_any_clock_refused else self._flow.is_stored
        for module, node in self._reached.nodes:
            if not isinstance(node, ast.Call):
                continue
            meanings = self._reached.meanings(module, node.func)
            if any(one in STOPWATCHES for one in meanings) and is_misused(module, node):
                yield CLOCK, (module, node)
            for mistake, place in self._draws(module, node):
                name = getattr(node.func, "attr", getattr(node.func, "id", ""))
                matters = name in CHANGING_DRAWS or self._flow.matters(module, node)
                if matters and not self._flow.is_unused_default(module, node):
                    yield mistake, place

    def _assigns_lasting_variable(self, module: SourceModule, node: ast.AST) -> bool:
        """Whether this assigns to a global, or to a variable of the handler's factory."""
        if not isinstance(getattr(node, "ctx", None), (ast.Store, ast.Del)):
            return False
        if isinstance(node, ast.Attribute):  # `settings.rate = 3`
            holders = self._names.resolve(module, node.value)
            return any(isinstance(holder, SourceModule) for holder in holders)
        if not isinstance(node, ast.Name):
            return False
        scope = next(module.scopes(node))
        is_shared = any(
            isinstance(other, (ast.Global, ast.Nonlocal))
            and node.id in other.names
            and next(module.scopes(other)) is scope
            for other in ast.walk(scope)
        )
        return is_shared and module.variable(node).scope not in self._reached.functions

    def _draws(self, module: SourceModule, call: ast.Call) -> Iterator[tuple[Mistake, Place]]:
        """The values that a call takes from the clock or from chance, and where it says so."""
        fields = self._reached.fields_left_out(module, call)
        for field, factory in ((one, it) for one in fields for it in factories_in(one[1])):
            for mistake in self._mistakes_of_factory(field[0], factory):
                yield mistake, field
        for mistake in _mistakes_of_call(self._reached, module, call):
            yield mistake, (module, call)
        match call:
            case ast.Call(ast.Name("next"), [counter]):
                if self._reached.lasting_class(module, counter) == "itertools.count":
                    yield VARIABLE, (module, call)
            case ast.Call(ast.Attribute(generator)):
                kind = self._reached.lasting_class(module, generator)
                if kind in ("random.SystemRandom", "secrets.SystemRandom"):
                    yield SECRET, (module, call)
                elif kind in GENERATORS and not self._is_seeded_anew(generator):
                    yield RANDOM, (module, call)

    def _is_seeded_anew(self, generator: ast.AST) -> bool:
        seed = f"{ast.unparse(generator)}.seed"
        calls = (node for _, node in self._reached.nodes if isinstance(node, ast.Call))
        return any(call.args and ast.unparse(call.func) == seed for call in calls)

    def _mistakes_of_factory(self, module: SourceModule, factory: ast.expr) -> Iterator[Mistake]:
        for meaning in self._reached.meanings(module, factory):
            if isinstance(meaning, str):
                whole = self._reached.whole_call(module, ast.Call(factory, [], []))
                yield from filter(None, [_mistake_of(meaning, len(whole.args))])
            elif isinstance(meaning[1], CALLABLES):
                reached = Reached(self._names, [meaning], [])
                flow = Flow(self._names, reached)
                for holder, call in reached.nodes:
                    if isinstance(call, ast.Call) and flow.matters(holder, call):
                        yield from _mistakes_of_call(reached, holder, call)


def _mistakes_of_call(reached: Reached, module: SourceModule, call: ast.Call) -> Iterator[Mistake]:
    whole = reached.whole_call(module, call)
    count = len(whole.args) + len(whole.keywords)
    for meaning in reached.meanings(module, call.func):
        if isinstance(meaning, str) and (mistake := _mistake_of(meaning, count)):
            yield mistake


def _mistake_of(function: str, argument_count: int) -> Mistake | None:
    """Return the mistake in calling a library's function, if there is one."""
    module, _, name = function.rpartition(".")
    if function in WITHOUT_ARGUMENT:
        mistake, count_max = WITHOUT_ARGUMENT[function]
        return mistake if argument_count <= count_max else None
    if function in FUNCTIONS:
        return FUNCTIONS[function]
    if module in ("random", "numpy.random"):
        is_generator = function in GENERATORS or name[0].isupper()
        return None if is_generator and argument_count else RANDOM
    return SECRET if module == "secrets" and name != "compare_digest" else None
