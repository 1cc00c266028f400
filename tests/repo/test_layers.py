"""The import rules: which package may import which."""

import ast
import re
import subprocess
import sys
from collections.abc import Iterator
from graphlib import CycleError, TopologicalSorter
from importlib import import_module
from pathlib import Path

import pytest

from tests import ROOT
from tests.e2e.cluster import free_port
from tests.support.sources import PACKAGE, PYTHON, imports, nodes_of

BASE = {"errors", "future", "read_level", "_base", "_native", "_output", "_runtime", "_version"}
SERVER = {"_commands", "_config", "_ipc", "_rdb", "_security", "_storage", "protocol"}

# Each layer, and the other layers that it may import besides BASE. A module belongs to the layer
# with the longest matching name.
LAYERS: dict[str, set[str]] = {
    **{name: set() for name in BASE},
    "common": set(),
    "protocol": set(),
    "_rdb": set(),
    "_config": {"common"},
    "_config.files": {"_commands", "_config", "_storage"},
    "_security": {"_config"},
    "_raft": set(),
    "_storage": {"_raft"},
    "_ipc": {"_storage"},
    "_consensus": {"_config", "_ipc", "_raft", "_security", "_storage"},
    "_store": {"_rdb", "protocol"},
    "_commands": {"_store", "_config", "_rdb", "_security", "protocol"},
    "worker": {"_commands", "_config", "_security", "protocol"},
    "machines": {"_commands", "protocol", "worker"},
    "ready": {"_commands", "machines"},  # as any program could write them, but for the levels
    "_calling.snapshots": {"_commands", "_ipc", "_storage", "machines"},
    "_calling": {"_commands", "_config", "_ipc", "machines", "protocol"},
    "client": {"_calling", "_commands", "_config", "_calling.snapshots", "machines", "protocol"}
    | {"_security"},
    "_server": SERVER | {"_calling", "_server.groups", "common", "worker"},
    "_server.groups": SERVER - {"_ipc"} | {"_calling"},  # the server gives it a replica
    "_server.shared_node": SERVER | {"_calling", "_server", "machines"},
    "_server.tasks": {"_calling", "_ipc", "machines"},
    "_server.web": {"_config", "_ipc", "_security"},  # asks its node for the status
    "_server.zookeeper": {"__init__", "_commands", "_config", "client", "machines"},
    "_node": {"_calling", "_commands", "_config", "_ipc", "machines", "worker"}
    | {"_server", "_server.shared_node", "_server.tasks", "_server.web"},
    "node": {"_calling", "_commands", "_config", "_node", "log", "machines", "worker"}
    | {"_node.optional_parts", "_server", "_server.tasks"},
    "_node.optional_parts": {"_config", "_server.tasks", "_server.zookeeper"},
    "_node.command_line": {"_commands", "_config", "_config.files", "_node"}
    | {"_server", "_server.groups"},
    "_node.deferred": {"node"},
    "_node.from_flags": {"_commands", "_config", "_node", "_node.command_line", "_storage"}
    | {"machines", "node"},
    "raft": {"_commands", "_config", "_node.command_line", "_node.deferred", "_node.from_flags"}
    | {"_node", "common", "machines", "node", "protocol"},
    "log": {"_storage"},
    "resp": {"protocol"},
    "storage": {"_storage"},
    "_legacy": set(),
    "_tools": set(),
    "_tools.bench": {"__init__", "_config", "_config.files", "raft"},  # runs real programs
    "_tools.console": {"_commands", "_config", "_ipc", "_server.groups", "_tools.data", "client"}
    | {"_consensus", "_calling.snapshots", "_storage", "machines"},
    "_tools.data": SERVER
    | {"_calling.snapshots", "_config.files", "machines"}
    | {"_server", "_server.groups", "_server.zookeeper", "_tools.replay", "client", "worker"},
    "_tools.recover": {
        "_config",
        "_config.files",
        "_consensus",
        "_server.groups",
        "_storage",
        "_store",
    },
    "_tools.repair": {"_commands", "_config", "_tools.data", "machines"},
    "_tools.sql": {"_commands", "_config", "_storage", "_tools.data", "machines", "protocol"},
    "_tools.replay": {"_commands", "_config", "_server", "_storage", "machines", "node", "raft"}
    | {"_config.files"},
    "_tools.versions": {"_config", "_tools.data", "_tools.replay", "client"},
    "testing": {"_commands", "_ipc", "_server", "_storage", "_tools.replay"}  # nothing imports it
    | {"_calling", "_calling.snapshots", "log", "machines", "node", "worker"},
    "cli": {"_config", "_node.command_line", "_server", "_server.groups", "_storage"}
    | {"_node", "_node.from_flags"}
    | {f"_tools.{name}" for name in ("bench", "console", "data", "recover", "replay", "versions")}
    | {"_tools.repair", "_tools.sql"},
    "run_raft": {"cli"},
    "__main__": {"cli"},
    "__init__": {
        "_commands",
        "_server.tasks",
        "_calling.snapshots",
        "machines",
        "node",
        "raft",
        "resp",
    },
}
# A layer that may import the commands may also import the data that they work on.
LAYERS |= {name: below | {"_store"} for name, below in LAYERS.items() if "_commands" in below}

# Within these packages, a folder or module imports only those before it. Two modules of
# `machine_writes` have places of their own, because the proposer and the applier are built on them.
ORDERS = {
    "machines": "_values _state _indexes _classes _execution _feed _versions",
    "machines._values": (
        "stored table dict_views messages purpose pydantic_classes data annotations records losses "
        "codecs special_codecs traits building conversions value_type class_changes"
    ),
    "machines._versions": "schemas catalog releases comparing serving planning migrating jobs",
    "_server": (
        "store_names "
        "host callbacks serving_loop deferred_call bounds consensus state link upgrades groups "
        "dispatch machine_writes.routing writes digests reads memory "
        "machine_writes.apply apply snapshots cluster repair time_limits machine_writes replica "
        "clients process"
    ),
    "_server.clients": (
        "window client_state interfaces buffer_limits client_memory redaction slow_log "
        "program.calls front connections features program sockets browsing"
    ),
}

# The optional parts, and the one module of each that the rest of a node may import. The command
# line, its tools and the code for old levels may import the others too.
ENTRY_POINTS = {
    "_commands.lua": "_commands.lua.interface",
    "_server.shared_node": "_server.shared_node.shared_node",
    "_server.groups": "_server.groups.interface",
    "_server.web": "_server.web.server",
    "_server.zookeeper": "_server.zookeeper.server",
}
# A node loads these only if its settings ask for them. Lua and groups are always loaded (law 5).
ON_DEMAND = (
    "pyraft_fast._server.shared_node", "pyraft_fast._server.web", "pyraft_fast._server.zookeeper",
    "pyraft_fast._server.groups.launcher", "pyraft_fast._tools", "pyraft_fast.client",
    "pyraft_fast.testing", "aiohttp", "prometheus_client", "psutil",
)  # fmt: skip
PLAIN_NODE = """
import sys
from pyraft_fast import Node

with Node("1", sys.argv[1], folder=sys.argv[2]) as node:
    node.request("SET", "key", "value")
    print(*sys.modules)
"""

PLAIN_CLIENT = """
import sys
from pyraft_fast.client import Client

Client("127.0.0.1:5010")  # it connects only for a command
print(*sys.modules)
"""

# Where `lazy import` is allowed. Code that applies the log or runs in a forked child must not use
# it (law 5). Those that a node loads, from `common` on, have lazy names only for other work.
MAY_BE_LAZY = (
    "cli", "client", "testing", "_tools",
    "common", "worker.worker", "_calling.failures", "_ipc.os_threads", "_node", "_runtime.platform",
    "_server.groups.interface", "_server.shared_node", "_storage.inputs",
)  # fmt: skip

# The standard modules that the core may import. It must have no I/O, clock or randomness.
CORE_STDLIB = {
    "bisect", "collections", "dataclasses", "enum", "heapq", "itertools",
    "operator", "random", "typing",
}  # fmt: skip


ON_A_SYSTEM = {"apply", "cluster", "dispatch", "memory", "reads", "replica", "writes"}
ON_A_SYSTEM |= {"machine_writes", "time_limits"}
SOCKETS: set[str] = {"socket", "socketserver", "ssl"}


def name_of(path: Path) -> str:
    parts = path.relative_to(PACKAGE).with_suffix("").parts
    return ".".join(part for part in parts if part != "__init__")


NAMES = {name_of(path) for path in [*PYTHON, *PACKAGE.rglob("*.pyi")]}


def arrows(path: Path) -> Iterator[tuple[str, int]]:
    """The modules of ours that a module imports, with line numbers."""
    for _, node in nodes_of([path]):
        if isinstance(node, ast.ImportFrom) and (node.module or "").startswith("pyraft_fast"):
            package = (node.module or "").removeprefix("pyraft_fast").removeprefix(".")
            for alias in node.names:
                name = f"{package}.{alias.name}".removeprefix(".")
                yield (name if name in NAMES else package), node.lineno


def layer_of(module: str) -> str:
    module = module.replace("_legacy.machines", "machines").replace("_legacy.server", "_server")
    module = module.replace("_legacy.ready", "ready").replace("_legacy.store", "_store")
    module = re.sub(r"^_legacy\.(commands|rules)", "_commands", module)
    matches = [name for name in LAYERS if f"{module or '__init__'}.".startswith(f"{name}.")]
    assert matches, f"{module} belongs to no layer"
    return max(matches, key=len)


def test_layers_import_only_what_they_may() -> None:
    wrong = [
        f"{path}:{line}: {layer} may not import {target}"
        for path in PYTHON
        for layer in [layer_of(name_of(path))]
        for target, line in arrows(path)
        if layer_of(target) not in {layer, *BASE, *LAYERS[layer]}
    ]
    assert not wrong


def test_layers_form_no_cycle() -> None:
    TopologicalSorter({**LAYERS, "__init__": set()}).prepare()


def test_modules_import_in_one_direction() -> None:
    paths = {name_of(path): path for path in PYTHON if path != PACKAGE / "__init__.py"}
    graph = {name: {target for target, _ in arrows(path)} for name, path in paths.items()}
    try:
        TopologicalSorter(graph).prepare()
    except CycleError as error:
        pytest.fail("they import each other: " + " <- ".join(error.args[1]))


@pytest.mark.parametrize("package", ORDERS)
def test_each_folder_imports_only_those_before_it(package: str) -> None:
    order = ORDERS[package].split()

    def rank(module: str) -> int:
        """Modules that are not listed come last."""
        path = module.removeprefix(f"{package}.")
        name = path if path in order else path.partition(".")[0]
        return order.index(name) if name in order else len(order)

    wrong = [
        f"{path}:{line} imports {target}"
        for path in PACKAGE.joinpath(*package.split(".")).rglob("*.py")
        for target, line in arrows(path)
        if target.startswith(f"{package}.") and rank(target) > rank(name_of(path))
    ]
    assert not wrong


@pytest.mark.parametrize("part", ENTRY_POINTS)
def test_the_core_imports_only_the_entry_point_of_an_optional_part(part: str) -> None:
    imported = {
        target
        for path in PYTHON
        if not name_of(path).startswith((part, "_legacy", "_tools", "cli"))
        for target, _ in arrows(path)
        if target.startswith(part)
    }
    assert imported == {ENTRY_POINTS[part]}


def test_machines_meet_old_levels_in_one_place() -> None:
    legacy_users = set()
    level_users = set()
    for path in (PACKAGE / "machines").rglob("*.py"):
        if any(target.startswith("_legacy") for target, _ in arrows(path)):
            legacy_users.add(name_of(path))
        if re.search(r"\.level\b|\blevel [<>]=? |\bLEVEL(_MIN)?\b", path.read_text()):
            level_users.add(name_of(path))
    assert legacy_users == {"machines._machines"}
    assert level_users == {"machines._state.rules", "machines._state.transaction"}


@pytest.mark.long
def test_the_keyspaces_dict_translates_without_the_checks(tmp_path: Path) -> None:
    text = (ROOT / "ext/keyspace/_keyspace.pyx").read_text().partition("\n# The checks\n")[0]
    assert all(path.name in text for path in ROOT.glob("ext/keyspace/*.pxi"))
    source = tmp_path / "dict_alone.pyx"
    source.write_text(text)
    folders = [f"-I{ROOT / folder}" for folder in (".", "ext/include", "ext/keyspace")]
    subprocess.run([sys.executable, "-m", "cython", *folders, source], check=True)


def cython_names(path: Path) -> tuple[set[str], set[str]]:
    """The functions and classes that an included file defines, and the others that it uses."""
    code = re.sub(r'(?s)""".*?"""|#[^\n]*', "", path.read_text())
    defined = {*re.findall(r"(?m)^(?:cdef class |c?p?def [^(=\n]*?(?=\w+\())(\w+)", code)}
    bodies = re.sub(r"(?m)^ *c?p?def [^(=\n]*\(", "", code)
    called = re.findall(r"(?<![.\w])\w+(?=\()", bodies)
    return defined, {*called, *re.findall(r"(?<![.\w])_?[A-Z]\w+", code)} - defined


def test_each_file_of_the_keyspaces_dict_uses_only_those_before_it() -> None:
    text = (ROOT / "ext/keyspace/_keyspace.pyx").read_text()
    paths = sorted(ROOT.glob("ext/keyspace/*.pxi"), key=lambda path: text.rindex(path.name))
    used_before: set[str] = set()
    for path in paths:
        defined, used = cython_names(path)
        assert defined and not defined & used_before, path.name
        used_before |= used


def test_each_part_of_the_keyspace_begins_with_the_parts_that_it_uses() -> None:
    paths = {path.stem.removeprefix("_keyspace_"): path for path in ROOT.glob("ext/*/_keyspace_*")}
    defined = {part: cython_names(path)[0] for part, path in paths.items()}
    for part, path in paths.items():
        text = path.read_text()
        listed = re.search(r"Uses (?:none|its parts?([^.]*))", text)[1] or ""
        used = cython_names(path)[1]
        assert {*re.findall(r"\w+", listed)} == {one for one in paths if defined[one] & used}, part


def test_the_checks_on_handlers_meet_old_levels_in_few_places() -> None:
    old = {name for path in ROOT.glob("ext/legacy/*") for name in cython_names(path)[0]}
    paths = [path for path in ROOT.glob("ext/*/_keyspace_*.pxi") if path.parent.name != "legacy"]
    used = {path.stem: cython_names(path)[1] & old for path in paths}
    assert {name: names for name, names in used.items() if names} == {
        "_keyspace_data": {"assign_for_old_handler"},
        "_keyspace_tracker": {"OldNotes", "StoredContainers"},
    }


def test_a_plain_node_loads_no_optional_part(tmp_path: Path) -> None:
    words = [sys.executable, "-c", PLAIN_NODE, f"127.0.0.1:{free_port()}", str(tmp_path)]
    loaded = subprocess.check_output(words, cwd=ROOT, text=True).split()
    assert "pyraft_fast._server.apply.applier" in loaded
    assert not [name for name in loaded if name.startswith(ON_DEMAND)]


def test_consensus_and_clients_load_no_library_of_the_tools() -> None:
    """The filter makes our modules' lazy imports eager, since they could load one later."""
    names = [name for name in NAMES if name.startswith(("_consensus", "client"))]
    code = (
        "import importlib, sys\n"
        "sys.set_lazy_imports_filter(lambda importer, *_: 'pyraft_fast.' not in importer)\n"
        f"for name in {names}: importlib.import_module('pyraft_fast.' + name)\n"
        "print(*sys.modules)\n"
    )
    loaded = subprocess.check_output([sys.executable, "-c", code], cwd=ROOT, text=True).split()
    assert "pyraft_fast._consensus.driver" in loaded
    assert not {"psutil", "rich", "threadpoolctl"} & {*loaded}


def test_a_client_loads_neither_machines_nor_asyncio() -> None:
    loaded = subprocess.check_output([sys.executable, "-c", PLAIN_CLIENT], cwd=ROOT, text=True)
    unwanted = {"asyncio", "pyraft_fast.machines", "pyraft_fast._store.store"}
    assert not unwanted & set(loaded.split())


def test_only_clients_tools_and_optional_parts_are_imported_lazily() -> None:
    lazy = {name_of(path) for path, node in nodes_of(PYTHON) if getattr(node, "is_lazy", False)}
    allowed = tuple(f"{name}." for name in MAY_BE_LAZY)
    assert {name for name in lazy if not f"{name}.".startswith(allowed)} == {""}  # `__init__`

    # Cython refuses a lazy import, but mypyc runs it at once without a word.
    compiled = (ROOT / "ext/modules.txt").read_text().split()
    assert not {f"pyraft_fast.{name}" for name in lazy} & set(compiled)


def test_every_lazy_import_can_be_resolved() -> None:
    for path, node in nodes_of(PYTHON):
        if getattr(node, "is_lazy", False):
            module = import_module(f"pyraft_fast.{name_of(path)}".removesuffix("."))
            for alias in node.names:
                getattr(module, alias.asname or alias.name.partition(".")[0])


def test_a_replica_knows_neither_its_front_nor_sockets() -> None:
    for path in (PACKAGE / "_server").rglob("*.py"):
        if layer_of(name_of(path)) != "_server" or path.parent.name == "process":
            continue
        found = {target for target, _ in arrows(path) if target.startswith("_server.process")}
        if (
            not name_of(path).startswith("_server.clients") and path.name != "child.py"
        ):  # its pipe is a socket
            found |= {target for target, _ in arrows(path) if target.startswith("_server.clients")}
            found |= {target for target, _ in imports(path)} & SOCKETS
        assert not found, f"{name_of(path)} imports {found}: is it in the right folder?"


def test_nobody_reaches_through_a_subsystem() -> None:
    """`replica.log.applier` is fine. A bare `replica.log` is not, nor is a longer chain."""
    folder = PACKAGE / "_server" / "replica"
    subsystems = {path.stem for path in folder.glob("*.py") if "(Subsystem):" in path.read_text()}
    assert "log" in subsystems
    wrong = []
    for path in {*PYTHON} - {*folder.glob("*.py")}:
        nodes = [node for _, node in nodes_of([path]) if isinstance(node, ast.Attribute)]
        following = {node.value: node for node in nodes}
        for node in nodes:
            is_subsystem = node.attr in subsystems and ast.unparse(node.value).endswith("replica")
            if is_subsystem and (node not in following or following[node] in following):
                wrong.append(f"{path}:{node.lineno}")
    assert not wrong


def test_the_rules_know_no_io_clock_or_random_numbers() -> None:
    for path in (PACKAGE / "_raft").glob("*.py"):
        for name, line in imports(path):
            top = name.split(".")[0]
            assert top in {"pyraft_fast", *CORE_STDLIB}, f"{path}:{line}: the core imports {name}"


@pytest.mark.parametrize("module", ["pipeline", "entry"])
def test_the_rules_for_machine_writes_know_no_loop_or_clock(module: str) -> None:
    path = PACKAGE / "_server" / "machine_writes" / f"{module}.py"
    packages = {name.split(".")[0] for name, _ in imports(path)}
    assert packages <= {"collections", "math", "msgspec", "pyraft_fast", "typing"}
    assert not {target for target, _ in arrows(path)} & {"_ipc.system", "_native._system"}


def test_consensus_and_replicas_take_their_clocks_from_a_system() -> None:
    """A clock that the simulator cannot replace would make its runs differ from each other."""
    paths = [*(PACKAGE / "_consensus").rglob("*.py"), *(PACKAGE / "_server").glob("*/*.py")]
    paths = [
        path for path in paths if "_server" not in path.parts or path.parent.name in ON_A_SYSTEM
    ]
    found = [path.name for path in paths if "time" in dict(imports(path))]
    assert found == ["rescue.py"]  # a tool for stopped nodes


def test_the_core_imports_random_only_for_its_type() -> None:
    """The core may import `random` only to annotate the generator that it is given."""
    for path in (PACKAGE / "_raft").glob("*.py"):
        for _, node in nodes_of([path]):
            if not isinstance(node, ast.Attribute) or not isinstance(node.value, ast.Name):
                continue
            if node.value.id == "random":
                assert node.attr == "Random", f"{path}:{node.lineno}: random.{node.attr}"


def test_importing_any_module_leaves_logging_alone() -> None:
    names = sorted(name for name in NAMES if name and "__main__" not in name)
    names.remove("_tools.bench.syncobj_driver")  # it needs a package that we do not depend on
    code = (
        "import importlib, logging\n"
        f"for name in {names}: importlib.import_module('pyraft_fast.' + name)\n"
        "assert not logging.getLogger().handlers\n"
        "assert not logging.getLogger('pyraft_fast').level\n"
    )
    subprocess.run([sys.executable, "-c", code], check=True, cwd=ROOT)


def test_no_test_file_is_imported() -> None:
    """Shared helpers belong in support modules. The search also covers programs in strings."""
    pattern = re.compile(r"^\W*(?:from|import) (?:tests\b|\.)[\w., ]*\btest_\w+", re.MULTILINE)
    found = {
        str(path.relative_to(ROOT)): lines
        for path in (ROOT / "tests").rglob("*.py")
        if (lines := pattern.findall(path.read_text()))
    }
    assert not found
