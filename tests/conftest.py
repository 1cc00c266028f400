"""Setup shared by all tests.

A shell starts background jobs with SIGINT ignored, and the nodes that tests start would inherit
that. The tests need nodes that react to SIGINT.
"""

import gc
import signal
import sys
import threading
from collections.abc import Generator, Iterator
from pathlib import Path
from typing import Any, Final

import pytest
from hypothesis import settings

from ext.building.modules import read_modules
from tests import IS_COMPILED, ROOT
from tests.support.samples import IS_LONG
from tests.support.temporary_folders import TemporaryFolders

# Test properties for the final summary. With several workers, only reports reach the main process.
REWRITTEN: Final = "rewritten"  # the name of a transcript
ROUND: Final = "round"  # a line of the table of faults
ROUNDS_HEAD: Final = f"{'fault':31}{'operations':>11}{'unknown':>9}{'silence':>10}{'slowest':>10}"

# Schedule the slowest files first, so that the run does not end by waiting for one of them.
LONGEST: Final = (
    "tests/repo/test_packaging.py",
    "tests/e2e/changing/test_rollouts_under_load.py",
    "tests/e2e/failures/test_rig_faults.py",
    "tests/e2e/failures/test_faults.py",
    "tests/sim/test_bugs.py",
    "tests/sim/test_simulator.py",
    "tests/e2e/web/test_shared_node.py",
    "tests/stored/test_folders.py",
    "tests/unit/testing/test_fuzzing.py",
)
FROM_SOURCE: Final = "from_source"
MYPYC_MODULES: Final = {module.name for module in read_modules() if module.compiler == "mypyc"}
PROCESS_TESTS: Final = f"{ROOT}/tests/e2e/"
collect_ignore = ["libraries"]  # `make test-libraries` installs what they need, and names them

# Normal runs repeat the same few examples. The long run tries more, and different ones.
settings.register_profile(
    "ours", derandomize=not IS_LONG, max_examples=100 if IS_LONG else 20, deadline=None
)
settings.load_profile("ours")

if (
    signal.getsignal(signal.SIGINT) is signal.SIG_IGN
    and threading.current_thread() is threading.main_thread()
):
    signal.signal(signal.SIGINT, signal.default_int_handler)


def pytest_configure(config: pytest.Config) -> None:
    config.pluginmanager.register(TemporaryFolders())


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addoption(
        "--rewrite-golden",
        action="store_true",
        help="write what the rules do now into tests/unit/raft/golden; then read the difference",
    )


@pytest.hookimpl(wrapper=True)
def pytest_collection() -> Iterator[None]:
    """Collecting makes millions of objects that all stay, so the garbage collector can rest."""
    gc.disable()
    try:
        return (yield)
    finally:
        gc.freeze()
        gc.set_threshold(10_000)  # most objects of a test are gone before that many pile up
        gc.enable()


def pytest_collection_finish() -> None:
    """A node searches all of its program's imported modules, so unlist the files of tests."""
    for name in list(sys.modules):
        if name.startswith("tests.") and name.rpartition(".")[2].startswith("test_"):
            del sys.modules[name]


@pytest.fixture(scope="module", autouse=True)
def imported_file(request: pytest.FixtureRequest) -> Iterator[None]:
    """List a file of tests among the imported modules while its tests run."""
    sys.modules[request.module.__name__] = request.module
    yield
    del sys.modules[request.module.__name__]


@pytest.fixture(scope="module", autouse=True)
def small_heap() -> Iterator[None]:
    """Many tests collect garbage. Spare them the objects that earlier files have left."""
    # Frozen objects are never collected, and pytest holds a test's fixtures until after teardown.
    gc.collect()
    gc.freeze()
    yield
    gc.collect()  # so that a file that was left open is blamed on these tests


class CheckedPatch(pytest.MonkeyPatch):
    """mypyc binds a module's names when it compiles, so a patch would be ignored in silence."""

    def setattr(self, target, name, *value, **options):
        owner = getattr(target, "__module__" if isinstance(target, type) else "__name__", None)
        if isinstance(target, str):
            owner = target.rpartition(".")[0]
        if IS_COMPILED and owner in MYPYC_MODULES:
            pytest.fail(f"{owner} is compiled: mark this test `{FROM_SOURCE}`")
        super().setattr(target, name, *value, **options)


@pytest.fixture
def monkeypatch() -> Iterator[pytest.MonkeyPatch]:
    with CheckedPatch.context() as patch:
        yield patch


def is_long(item: pytest.Item) -> bool:
    """Tests on real processes are long, except for the few that are marked `smoke`."""
    marks = {mark.name for mark in item.iter_markers()}
    is_process = "process" in marks or str(item.path).startswith(PROCESS_TESTS)
    return "long" in marks or (is_process and "smoke" not in marks)


def pytest_ignore_collect(collection_path: Path, config: pytest.Config) -> bool | None:
    """`make test` does not import files of process tests that have none for it.

    They may need packages that only `make test-long` installs. pytest does not ask about a file
    that the command line names.
    """
    is_second_pass = config.getoption("markexpr") == FROM_SOURCE
    if (
        is_second_pass
        and collection_path.match("test_*.py")
        and FROM_SOURCE not in collection_path.read_text()
    ):
        return True
    if IS_LONG or not str(collection_path).startswith(PROCESS_TESTS):
        return None
    if collection_path.match("test_*.py") and "smoke" not in collection_path.read_text():
        return True
    return None


def pytest_collection_modifyitems(config: pytest.Config, items: list[pytest.Item]) -> None:
    """`make test` leaves out the long tests, unless the command line names their file."""
    named = {Path(argument.partition("::")[0]).resolve() for argument in config.args}
    kept = [
        item
        for item in items
        if IS_LONG
        or not is_long(item)
        or (item.path in named and not item.get_closest_marker("long"))
    ]
    if IS_COMPILED:
        kept = [item for item in kept if not item.get_closest_marker(FROM_SOURCE)]
    chosen = set(kept)
    config.hook.pytest_deselected(items=[item for item in items if item not in chosen])
    items[:] = kept
    ranks = {name: rank for rank, name in enumerate(LONGEST)}
    items.sort(key=lambda item: ranks.get(item.nodeid.partition("::")[0], len(LONGEST)))
    if not IS_LONG:
        spread_process_tests(items)


def spread_process_tests(items: list[pytest.Item]) -> None:
    """Tests on real processes mostly wait, and would leave cores idle if they ran side by side."""
    files = dict.fromkeys(item.path for item in items)
    waiting = [path for path in files if str(path).startswith(PROCESS_TESTS)]
    busy = [path for path in files if path not in waiting]
    places = {path: at / len(busy) for at, path in enumerate(busy)}
    places |= {path: 0.9 * at / len(waiting) for at, path in enumerate(waiting)}  # none at the end
    items.sort(key=lambda item: places[item.path])


def without_surrogates(data: Any) -> Any:
    if isinstance(data, str):
        return data.encode(errors="backslashreplace").decode()
    if isinstance(data, dict):
        return {key: without_surrogates(value) for key, value in data.items()}
    if type(data) in (list, tuple):
        return type(data)(map(without_surrogates, data))
    return data


@pytest.hookimpl(wrapper=True)
def pytest_report_to_serializable() -> Generator[None, Any, Any]:
    """Binary keys are text with surrogates. A worker of xdist dies if it has to send such text."""
    return without_surrogates((yield))


def said(reporter: pytest.TerminalReporter, name: str) -> list[str]:
    """The values that tests recorded under `name`, in the order in which they finished."""
    reports = [*reporter.stats.get("passed", []), *reporter.stats.get("failed", [])]
    return [
        text
        for report in reports
        if report.when == "call"
        for key, text in report.user_properties
        if key == name
    ]


def pytest_terminal_summary(
    terminalreporter: pytest.TerminalReporter, config: pytest.Config
) -> None:
    """Print each fault's cost and, with --rewrite-golden, the transcripts that changed."""
    if rounds := said(terminalreporter, ROUND):
        terminalreporter.section("faults: the longest time without an acknowledged write")
        for line in [ROUNDS_HEAD, *rounds]:
            terminalreporter.write_line(line)
    if config.getoption("--rewrite-golden"):
        names = ", ".join(sorted(said(terminalreporter, REWRITTEN))) or "none"
        terminalreporter.write_line(f"golden transcripts rewritten: {names}")
