"""Looks for bugs in machines by running random sequences of their commands.

Many bugs need an order of events that nobody thought of, such as cancelling an order twice with a
restart in between. `commands` builds a hypothesis strategy for such sequences from the machines'
signatures. `fuzz` runs each sequence on a new cluster. If one fails, hypothesis shrinks it, and we
print the result as a test that the user can paste.
"""

import warnings
from collections.abc import Callable
from functools import partial
from importlib.util import find_spec
from itertools import chain
from typing import Annotated, Any, Final, get_origin

lazy from hypothesis import HealthCheck, Phase, Verbosity, find, given, seed, settings
lazy from hypothesis import strategies as st
lazy from hypothesis.errors import NoSuchExample, Unsatisfiable

from pyraft_fast._base.refusals import UnknownCommand
from pyraft_fast.errors import CommandError, HandlerError, RaftException
from pyraft_fast.machines._classes.machine import Machine
from pyraft_fast.machines._classes.method import Method, Parameter
from pyraft_fast.machines._classes.shape import shape_of
from pyraft_fast.machines._values.answer import Answer
from pyraft_fast.testing._cluster import Cluster
from pyraft_fast.testing._steps import ClusterEvent, CommandStep, Step, source_of_test
lazy from pyraft_fast.testing._values import Overrides, Strategy, values_of

EXAMPLES: Final = 100
STEPS_MAX: Final = 30
WRITE_WEIGHT: Final = 3  # each write is listed this often among the choices, and each read once
PARTS: Final = 3  # lists that are joined into one sequence
VARARGS_MAX: Final = 3  # values for `*args`
EVENTS: Final = (
    ClusterEvent("change_leader"),
    ClusterEvent("restart"),
    ClusterEvent("pass_time", (1,)),
    ClusterEvent("pass_time", (3600,)),
)

# By default, these count as a command's way to refuse bad arguments, and not as bugs.
EXPECTED_ERRORS: Final = (LookupError, ValueError)


class Fails(AssertionError):
    """A command sequence failed. The message contains a test that reproduces it."""


def _demand_hypothesis(name: str) -> None:
    """It is optional, and imported lazily so that `help()` and `import *` work without it."""
    if find_spec("hypothesis") is None:
        raise ImportError(
            f"{name} generates commands with hypothesis, which is not installed: "
            "pip install hypothesis"
        )


def commands(
    *machines: type[Machine], values: Overrides | None = None, steps_max: int = STEPS_MAX
) -> st.SearchStrategy[list[Step]]:
    """A strategy for lists of commands and cluster events. Each step has `run(cluster)`.

    Arguments are generated from the annotations. `values` overrides the strategy for a parameter
    name, a field name or a type: `{"amount": st.integers(1, 5)}`.
    """
    _demand_hypothesis("commands")
    overrides = values or {}
    writes: list[Strategy] = []
    reads: list[Strategy] = []
    for machine in machines:
        for name, method in shape_of(machine).methods.items():
            strategies = writes if method.is_write else reads
            strategies.append(_calls(machine, name, method, overrides))
    steps = st.one_of(*writes * WRITE_WEIGHT, *reads, st.sampled_from(EVENTS))

    # hypothesis makes lists of about five elements, too few for many bugs, so we join several.
    sizes = [(steps_max + part) // PARTS for part in range(PARTS)]  # they add up to `steps_max`
    parts = [st.lists(steps, max_size=size) for size in sizes]
    return st.tuples(*parts).map(lambda some: [*chain(*some)])


def _calls(kind: type[Machine], name: str, method: Method, overrides: Overrides) -> Strategy:
    """Calls of one command, with any number of its optional arguments.

    The first `method.least` parameters are required.
    """
    known = [_arguments(method, parameter, overrides) for parameter in method.parameters]
    args: Strategy = st.one_of(
        *(st.tuples(*known[:count]) for count in range(method.least, len(known) + 1))
    )
    if method.more is not None:  # it has `*args`, which can only follow all other arguments
        more = st.lists(_arguments(method, method.more, overrides), max_size=VARARGS_MAX).map(tuple)
        args = st.one_of(args, st.tuples(st.tuples(*known), more).map(lambda both: sum(both, ())))
    return args.map(lambda args: CommandStep(kind, name, args))


def _arguments(method: Method, parameter: Parameter, overrides: Overrides) -> Strategy:
    """Return a strategy for one parameter, without values that a node would refuse outright."""
    # `form.kind` is the parameter's type, and `intake` runs its constraints and validators.
    form = parameter.form
    intake = parameter.intake
    if parameter.name in overrides:
        return overrides[parameter.name]
    if intake is None or not intake.has_checks:
        return values_of(form.kind, overrides)

    def is_accepted(value: Any) -> bool:
        try:
            # Encode the value as a Python caller does. `is_typed` says that it is not text to
            # parse.
            intake.accept(form.plain(value), is_typed=True)
        except CommandError:
            return False
        return True

    # Filtering alone would rarely hit a narrow range, so pass on the bounds in `Annotated` too.
    annotation = method.signature.parameters[parameter.name].annotation
    is_annotated = get_origin(annotation) is Annotated
    return values_of(annotation if is_annotated else form.kind, overrides).filter(is_accepted)


def fuzz(
    *machines: type[Machine],
    invariant: Callable[[Cluster], object] | None = None,
    values: Overrides | None = None,
    raises: tuple[type[BaseException], ...] = EXPECTED_ERRORS,
    examples: int = EXAMPLES,
    steps_max: int = STEPS_MAX,
    random_seed: int | None = None,
) -> None:
    """Try command sequences, interleaved with restarts, leader changes and passing time.

    Raises Fails with the shortest failing sequence, as code. A sequence fails if nodes differ, if
    `invariant(cluster)` returns False or raises after a step, or if a command raises anything other
    than a RaftException or one of `raises`. The sequences change only with `random_seed`.

    `examples` is the number of sequences, and `values` is as for `commands`.
    """
    _demand_hypothesis("fuzz")
    __tracebackhide__ = True
    Cluster(*machines).close()  # report an invalid machine directly
    for machine in machines:
        _warn_of_commands_without_arguments(machine, values or {})

    failed: list[tuple[list[Step], BaseException]] = []  # the steps that ran, and their error

    def try_steps(steps: list[Step]) -> None:
        done: list[Step] = []
        try:
            with Cluster(*machines) as cluster:
                _run_sequence(cluster, steps, done, invariant, raises)
        except Exception as error:
            failed.append((done, error))
            raise

    test = given(commands(*machines, values=values, steps_max=steps_max))(try_steps)
    if random_seed is not None:
        test = seed(random_seed)(test)
    try:
        settings(
            max_examples=examples,
            derandomize=random_seed is None,
            database=None,
            deadline=None,
            report_multiple_bugs=False,
            verbosity=Verbosity.quiet,
            print_blob=False,
            suppress_health_check=[*HealthCheck],
            phases=(Phase.generate, Phase.shrink),
        )(test)()
    except Exception:
        if not failed:  # generating has failed, and not a sequence
            raise
        steps, error = failed[-1]  # hypothesis ends with the shortest
        raise Fails(f"{reason_of(error)}\n\n{source_of_test(steps)}") from cause_of(error)


def _run_sequence(
    cluster: Cluster,
    steps: list[Step],
    done: list[Step],
    invariant: Callable[[Cluster], object] | None,
    raises: tuple[type[BaseException], ...],
) -> None:
    """Run steps, and raise the first failure. Each is added to `done` first, for the report."""
    waiting: list[Answer[Any]] = []
    for step in steps:
        done.append(step)
        answer = _try(partial(step.run, cluster), raises)

        # A command that blocks is left waiting. A later step may wake it, and it may fail then.
        if isinstance(answer, Answer) and isinstance(step, CommandStep):
            waiting.append(answer)
            done[-1] = step._replace(is_waiting=True)
        woken = [future for future in waiting if future.done()]
        for future in woken:
            waiting.remove(future)
            _try(future.get, raises)

        if invariant is not None and invariant(cluster) is False:
            raise AssertionError("the invariant does not hold")


def _warn_of_commands_without_arguments(machine: type[Machine], overrides: Overrides) -> None:
    """Warn of commands whose checks refuse all generated arguments: they would pass untested."""
    options = settings(derandomize=True, database=None, phases=(Phase.generate,))
    for name, method in shape_of(machine).methods.items():
        try:
            find(_calls(machine, name, method, overrides), lambda call: True, settings=options)
        except NoSuchExample, Unsatisfiable:
            warnings.warn(
                f"fuzz found no valid arguments for {machine.__name__}.{name}, so it does not try "
                "that command; give some by the name of a parameter or field, as in "
                "values={'iban': st.just(...)}",
                stacklevel=3,
            )


def _try(run: Callable[[], Any], raises: tuple[type[BaseException], ...]) -> Any:
    """Run one step and return its result, ignoring errors that a command is allowed to raise."""
    try:
        return run()
    except HandlerError as error:
        # A node wraps a command's ordinary exception, such as a KeyError, in a HandlerError.
        if not isinstance(error.__cause__, raises):
            raise
    except RaftException as error:
        # A node reports a mistake in the program with exactly these two classes. We compare the
        # type, since a program may raise a subclass to refuse a command on purpose.
        if type(error) in (CommandError, UnknownCommand) and not isinstance(error, raises):
            raise
    return None


def cause_of(error: BaseException) -> BaseException:
    """The exception that the command raised, without our wrapper."""
    return error.__cause__ or error


def reason_of(error: BaseException) -> str:
    """Why a sequence failed."""
    cause = cause_of(error)
    return str(error) if cause is error else f"{type(cause).__name__}: {cause}"
