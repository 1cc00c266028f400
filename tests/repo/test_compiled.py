"""The compiled consensus, serving and built-in handlers pass the same tests as their sources.

Tests that replace parts of the product cannot be repeated, because those parts are compiled in.
That excludes the driver's and the log writer's tests, which use fakes, the simulator's deliberate
bugs, and tests that lower a limit. The long run repeats everything else. A normal run repeats a
twentieth of the tests, and only the first case of a parametrized test.
"""

from __future__ import annotations

import ast
import configparser
import os
import re
import subprocess
import sys
import sysconfig
from fnmatch import fnmatch
from itertools import chain
from pathlib import Path
from typing import Final

import pytest

import tests
from tests import ROOT
from tests.support.samples import IS_LONG
from tests.support.sources import PACKAGE, PYTHON, nodes_of

SUFFIX: Final = sysconfig.get_config_var("EXT_SUFFIX")  # other Pythons may have built here too
SOURCES: Final = sorted(tests.BY_MYPYC)
TYPED: Final = sorted(  # one per Cython module
    path for path in (ROOT / "pyraft_fast").rglob("*.pxd") if path.parent.name != "_native"
)
REPLACED: Final = {  # tests that lower limits or replace parts, by the start of their names
    "tests/unit/raft/test_uncommitted.py": [
        "test_the_number_of_entries_is_bounded_too",
        "test_uncommitted_entries_stay_in_memory",
    ],
    "tests/unit/storage/test_wal_crash.py": ["test_no_sync_can_be_removed"],
    "tests/sim/scenarios/test_laggards.py": [
        "test_a_damaged_snapshot_is_replaced_before_a_node_gets_it",
        "test_a_snapshot_that_is_offered_needlessly_",
        "test_a_dead_node_catches_up_from_the_tail",
        "test_the_leader_keeps_more_than_the_tail_for_a_paused_node",
    ],
    "tests/sim/scenarios/test_change_sets.py": ["test_a_scenario_catches_"],
    "tests/sim/scenarios/test_computed.py": ["test_a_scenario_catches_"],
    "tests/sim/scenarios/test_distance.py": ["test_a_scenario_catches_"],
    "tests/sim/scenarios/test_fatal_errors.py": [
        "test_a_client_is_disconnected_",
        "test_a_node_stops_at_once_if_a_command_is_left_half_queued",
        "test_a_snapshot_is_sent_although_",
        "test_an_entry_",
        "test_consensus_is_not_",
    ],
    "tests/sim/scenarios/test_loading.py": ["test_a_node_says_that_it_has_no_room_"],
    "tests/sim/scenarios/test_mixed_settings.py": ["test_a_lease_rests_only_on_what_was_promised"],
    "tests/sim/scenarios/test_slow_links.py": ["test_a_transfer_"],
    "tests/sim/scenarios/test_loans.py": ["test_a_scenario_catches_"],
    "tests/sim/scenarios/test_removal.py": ["test_the_simulator_catches_"],
    "tests/sim/scenarios/test_safeguards.py": [
        "test_a_scenario_catches_",
        "test_the_product_is_safe_when[a_former_leader_computes_by_a_clock_that_is_ahead]",
    ],
    "tests/sim/scenarios/test_waiting.py": ["test_a_client_that_was_refused_and_left_"],
    "tests/sim/scenarios/test_subscribing.py": [
        "test_a_node_without_a_leader_delivers_what_it_still_applies[True]"
    ],
    "tests/unit/machines/indexes/test_index.py": ["test_an_index_covers_the_elements_of_a_list"],
    "tests/unit/machines/state/test_attributes.py": ["test_a_command_whose_end_fails_"],
    "tests/unit/machines/test_state_command.py": ["test_a_late_page_does_not_walk_"],
    "tests/unit/commands/test_commands.py": ["test_values_past_the_bulk_limit_are_refused"],
    "tests/unit/commands/test_older_levels.py": ["test_script_ends_at_the_same_step"],
    "tests/unit/commands/test_patterns.py": ["test_a_search_that_would_not_end_is_ended"],
    "tests/unit/commands/test_script_codecs.py": ["test_encoding_stops_at_the_limits_of_a_script"],
    "tests/unit/commands/test_script_images.py": ["test_each_call_finds_its_library_as_it_was_"],
    "tests/unit/commands/test_script_limits.py": ["test_"],
    "tests/unit/commands/test_scripts.py": [
        "test_a_script_that_does_not_end_is_ended",
        "test_memory_ends_a_script_alike_whatever_ran_before",
        "test_a_text_is_compiled_alike_whatever_ran_before",
        "test_the_oldest_scripts_make_room",
    ],
    "tests/unit/commands/test_store.py": [
        "test_a_program_finds_no_due_keys_that_came_from_another_database",
        "test_keys_that_expire_together_are_removed_a_few_at_a_time",
    ],
}
REPEATED: Final = {  # tests that start nodes as processes already run them compiled
    "core": ["tests/unit/raft"],
    "storage": [f"tests/unit/storage/test_{name}.py" for name in ("wal", "wal_crash")],
    "consensus": ["tests/unit/consensus/test_ticking.py"],
    "handlers": ["tests/unit/commands"],
    "machines": ["tests/unit/machines"] * IS_LONG,
    "scenarios": ["tests/sim/scenarios"],
    "serving": [
        "tests/unit/server/shard/test_turn.py",
        "tests/unit/server/shard/test_serving.py",
        "tests/unit/server/writes/test_noop_writes.py",
        "tests/unit/server/writes/test_propose.py",
        "tests/unit/server/dispatch/test_order.py",
        "tests/unit/server/reads/test_read_levels.py",
        "tests/unit/server/clients/test_transactions.py",
    ],
}
# The long run starts pytest once per part. For a sample, that would take too long.
PARTS: Final = REPEATED if IS_LONG else {"all": list(chain(*REPEATED.values()))}
SEEDS: Final = 40 if IS_LONG else 2


def run(*words: str, **more: str) -> subprocess.CompletedProcess[str]:
    env = {**os.environ, tests.COMPILED: "1", **more}
    return subprocess.run(
        [sys.executable, *words], cwd=ROOT, env=env, capture_output=True, text=True, timeout=1200,
        errors="backslashreplace",
    )  # fmt: skip


def test_nodes_run_what_is_compiled() -> None:
    paths = [path.relative_to(ROOT).with_suffix("") for path in (*SOURCES, *TYPED)]
    names = [".".join(path.parts) for path in paths]
    code = f"import sys, importlib\nfor n in {names}: print(importlib.import_module(n).__file__)"
    files = run("-c", code).stdout.split()
    assert len(files) == len(names) > 20
    assert all(file.endswith(".so") for file in files), files


def test_compiled_modules_are_not_older_than_their_sources() -> None:
    built = min(path.stat().st_mtime for path in (ROOT / "pyraft_fast").rglob(f"_*__mypyc{SUFFIX}"))
    folders = {path.parent for path in SOURCES}
    known = [path for folder in folders for path in folder.glob("*.py")]  # constants are inlined
    known.append(ROOT / "pyraft_fast" / "_limits.py")
    late = [path.name for path in known if path.stat().st_mtime > built]
    for path in TYPED:
        made = path.with_suffix(SUFFIX)
        sources = (path, path.with_suffix(".py"))
        late += [one.name for one in sources if one.stat().st_mtime > made.stat().st_mtime]
    assert not late, f"changed since they were compiled, which `make test` does: {late}"


def test_make_compiles_anew_after_a_change_of_any_of_them() -> None:
    show = ("--no-print-directory", "--eval", "show:; @echo $(SOURCES)", "show")
    made = subprocess.run(["make", *show], cwd=ROOT, capture_output=True, text=True, check=True)
    compiled = {*SOURCES, *TYPED, *(path.with_suffix(".py") for path in TYPED)}
    assert not compiled - {ROOT / name for name in made.stdout.split()}


def test_make_prepares_the_long_tests_in_an_environment_of_the_quick_ones(tmp_path: Path) -> None:
    ready = tmp_path / ".ready-test"

    def is_ready(long: str) -> bool:
        words = ["make", "--question", str(ready), f"VENV={tmp_path}", f"{tests.LONG}={long}"]
        return subprocess.run(words, cwd=ROOT, check=False).returncode == 0

    ready.touch()
    assert is_ready("")
    assert not is_ready("1")
    (tmp_path / ".long").touch()
    ready.touch()
    assert is_ready("1")


def test_nothing_is_compiled_that_would_do_something_else() -> None:
    """Guards against three mypyc pitfalls.

    An exception that asyncio throws into a compiled coroutine may not arrive. A variable assigned
    in a `try` has the assigned type in the `finally`, even if the assignment never ran. And `get`
    is always that of `dict`, even for a subclass such as the keyspace.
    """
    for path, node in nodes_of(SOURCES):
        assert not isinstance(node, ast.AsyncFunctionDef | ast.Await), f"{path}:{node.lineno}"
        if isinstance(node, ast.Attribute) and node.attr == "get":
            assert ast.unparse(node.value).split(".")[-1] != "data", f"{path}:{node.lineno}"
        if isinstance(node, ast.Try):
            assigned = {name.id for name in names(node.body) if isinstance(name.ctx, ast.Store)}
            used = {name.id for name in names(node.finalbody)}
            assert not assigned & used, f"{path}:{node.lineno}: {assigned & used}"


def test_cython_modules_have_no_chain_of_is() -> None:
    """Cython takes `type(a) is type(b) is type(c) is dict` for true of three integers."""
    for path, node in nodes_of([path.with_suffix(".py") for path in TYPED]):
        if isinstance(node, ast.Compare) and node.ops[1:]:
            assert not any(isinstance(op, ast.Is) for op in node.ops), f"{path}:{node.lineno}"


def test_no_declared_method_is_used_as_a_value() -> None:
    """Cython wraps it in a call that lacks an argument, which GCC 14 refuses. Use `getattr`."""
    binaries = [path.with_suffix(SUFFIX) for path in TYPED]
    assert not [path.name for path in binaries if b"__Pyx_CFunc_" in path.read_bytes()]


def lone_arguments() -> set[tuple[str, str]]:
    """The compiled functions that take one required argument, each with that argument's name."""
    paths = [*(path.with_suffix(".py") for path in TYPED), *PACKAGE.glob("_native/*.pyi")]
    pairs = set()
    for _, node in nodes_of(paths):
        if isinstance(node, ast.FunctionDef) and not node.args.defaults:
            arguments = [argument.arg for argument in node.args.args if argument.arg != "self"]
            if len(arguments) == 1 and not node.args.kwonlyargs:
                pairs.add((node.name, arguments[0]))
    return pairs


def test_no_compiled_function_gets_its_only_argument_by_name() -> None:
    """Without `always_allow_keywords`, that is a TypeError, but only when it is compiled."""
    pairs = lone_arguments()
    assert ("data_received", "data") in pairs
    for path in PYTHON:
        text = path.read_text()
        calls = re.findall(r"\b(\w+)\(\s*(\w+)=", text)
        calls += re.findall(r"partial\([\w.]*?(\w+),\s*(\w+)=", text)
        assert not pairs.intersection(calls), path


def test_mypyc_reads_what_compiled_modules_import() -> None:
    """Modules that mypyc does not read are untyped, which silently makes the code slower."""
    config = configparser.ConfigParser()
    config.read(ROOT / "ext" / "mypyc.ini")
    skipped = [name for name in config.sections() if config[name]["follow_imports"] == "skip"]
    patterns = [each for name in skipped for each in name.removeprefix("mypy-").split(",")]
    assert patterns
    for path in SOURCES:
        for node in ast.walk(ast.parse(path.read_text())):
            if isinstance(node, ast.ImportFrom) and node.module:
                found = [node.module, *(f"{node.module}.{alias.name}" for alias in node.names)]
                assert not [one for one in found for each in patterns if fnmatch(one, each)], path


def names(body: list[ast.stmt]) -> list[ast.Name]:
    return [node for part in body for node in ast.walk(part) if isinstance(node, ast.Name)]


def test_tests_run_the_sources() -> None:
    from pyraft_fast._consensus import driver
    from pyraft_fast._raft import raft
    from pyraft_fast._server.clients import connection

    assert connection.__file__.endswith(".py")
    assert driver.__file__.endswith(".py")
    assert raft.__file__.endswith(".py")


@pytest.mark.timeout(1300)
@pytest.mark.parametrize("part", PARTS)
def test_compiled_modules_pass_the_tests_of_their_sources(part: str) -> None:
    choice = [f"--deselect={path}::{name}" for path in REPLACED for name in REPLACED[path]]
    choice += [] if IS_LONG else ["--first-cases", "--every", "20"]
    done = run("-m", "pytest", "-q", "-p", "no:cacheprovider", *PARTS[part], *choice)
    assert done.returncode == 0, done.stdout[-5000:] + done.stderr[-1000:]


def test_compiled_modules_take_the_name_of_a_traced_call() -> None:
    """It is a subclass of str, which a variable of that C type refuses."""
    tests_of_traces = "tests/unit/calling/test_every_way.py", "-k", "its_callers_trace"
    done = run("-m", "pytest", "-q", "-p", "no:cacheprovider", *tests_of_traces)
    assert done.returncode == 0, done.stdout[-5000:] + done.stderr[-1000:]


@pytest.mark.timeout(1300)
def test_compiled_modules_match_their_sources_in_the_simulator() -> None:
    """The runs match step for step, and every step is checked."""
    words = ("-m", "tests.sim", "--first", "50000", "--seeds", str(SEEDS), "--features", "")
    words += ("--jobs", "2")
    runs = [run(*words, **{tests.SHIPPED_SIZES: "1", tests.COMPILED: mode}) for mode in ("1", "")]
    for done in runs:
        assert done.returncode == 0, done.stdout[-2000:] + done.stderr[-5000:]
    compiled, sources = (done.stdout[done.stdout.rindex(f"{SEEDS} seeds") :] for done in runs)
    assert without_seconds(compiled) == without_seconds(sources)


def without_seconds(text: str) -> str:
    """Return a soak's summary without its duration."""
    assert "; 0 failed" in text
    return re.sub(r"\d+ s; 0 failed", "", text)
