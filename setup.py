"""Builds the compiled hot path. The rest of the package is described in pyproject.toml.

Codecs, shared memory and data structures are written in Cython (`ext`). The rest is Python. Modules
that run for every command or batch are compiled unchanged, so tests and the simulator can run the
same source. Cython compiles the consensus process and the serving classes, using the types in their
.pxd files. mypyc compiles the Redis command handlers and the slot checks.

This file says what is built, and `ext/building` says how.
"""

import re
import sys
from pathlib import Path
from typing import Any

from setuptools import setup

BUILD_COMMANDS = {"build", "build_ext", "bdist_wheel", "editable_wheel", "install"}

NATIVE = sorted(Path("ext").glob("*/*.pyx"))
# A .pxd file declares the C types of the module next to it. Those in _native belong to `ext`.
TYPED = [
    path.with_suffix(".py")
    for path in sorted(Path("pyraft_fast").rglob("*.pxd"))
    if path.parent.name != "_native"
]
HANDLERS = [
    "pyraft_fast/_rdb/packed.py",
    "pyraft_fast/_rdb/reader.py",
    "pyraft_fast/_rdb/streams.py",
    "pyraft_fast/_rdb/values.py",
    "pyraft_fast/_rdb/writer.py",
    "pyraft_fast/_server/sharding/router.py",
    "pyraft_fast/_commands/notifications/channels.py",
    "pyraft_fast/_commands/data/expiry.py",
    "pyraft_fast/_commands/handlers/arguments.py",
    "pyraft_fast/_commands/handlers/calls.py",
    "pyraft_fast/_commands/handlers/numbers.py",
    "pyraft_fast/_commands/handlers/replies.py",
    "pyraft_fast/_commands/data/hashes.py",
    "pyraft_fast/_commands/data/keys.py",
    "pyraft_fast/_commands/data/lists.py",
    "pyraft_fast/_commands/lua/budget.py",
    "pyraft_fast/_commands/lua/budgeted_run.py",
    "pyraft_fast/_commands/lua/engine.py",
    "pyraft_fast/_commands/lua/sizes.py",
    "pyraft_fast/_commands/state/script_limits.py",
    "pyraft_fast/_commands/lua/values.py",
    "pyraft_fast/_commands/data/picks.py",
    "pyraft_fast/_commands/data/pubsub.py",
    "pyraft_fast/_commands/lua/script_run.py",
    "pyraft_fast/_commands/lua/scripts.py",
    "pyraft_fast/_commands/data/sets.py",
    "pyraft_fast/_commands/state/store.py",
    "pyraft_fast/_commands/data/stream_groups.py",
    "pyraft_fast/_commands/data/stream_ids.py",
    "pyraft_fast/_commands/data/stream_reads.py",
    "pyraft_fast/_commands/data/streams.py",
    "pyraft_fast/_commands/data/strings.py",
    "pyraft_fast/_commands/types/blocks.py",
    "pyraft_fast/_commands/types/streams.py",
    "pyraft_fast/_commands/words.py",
    "pyraft_fast/_commands/data/zrange.py",
    "pyraft_fast/_commands/data/zsets.py",
]
# Code that runs for every command or batch gets -O2. That takes nearly twice as long to compile as
# -O1, and saves 5 to 15 % of the instructions.
HOT = {
    "_ahead", "_borrow", "_lua", "_queues", "_quorum", "_rdb", "_resp", "_routing", "_wire",
    "applier", "bound_command", "connection", "dispatcher", "gate", "origin", "queue", "reader",
    "driver", "follower", "log", "raft", "reads", "replication", "reply_budget", "window",
    "_index", "runner", "engine", "script_run", "scripts", "store", "strings", "words",
    "_watch", "query", "transactions", "propose", "calls", "arguments", "executor", "results",
    "_msgpack", "_raw_text", "_cython", "dict_ops", "generic_ops", "int_ops", "list_ops", "str_ops",
    "_deadlines", "record", "scalars", "containers", "value_type", "_records",
    "budget", "budgeted_run", "sizes",
    "_entry", "_keyspace", "command_stats",
}  # fmt: skip


def extensions() -> dict[str, Any]:
    """The arguments of `setup` for the compiled modules."""
    if BUILD_COMMANDS.isdisjoint(sys.argv):  # pip asks twice for the metadata alone
        return {}
    if sys.platform == "win32":
        sys.exit("pyraft-fast does not run on Windows; install it in WSL, which provides Linux.")
    sys.path.insert(0, "ext")
    from building.compilation import ParallelBuild
    from building.translation import translate

    ParallelBuild.hot = HOT
    return {
        "ext_modules": translate(NATIVE, TYPED, HANDLERS),
        "cmdclass": {"build_ext": ParallelBuild},
    }


def description() -> str:
    """The README for a package index, where relative links lead nowhere.

    They point into the repository instead. While its address is not set, they become plain text.
    """
    settings = Path("pyproject.toml").read_text(encoding="utf-8")
    address = re.search(r'(?m)^Repository = "(.+?)/?"', settings)

    def replace(found: re.Match[str]) -> str:
        mark, text, path = found.groups()
        if path is None:
            return found[0]
        if address is None:
            return "" if mark else text
        return f"{mark}[{text}]({address[1]}/{'raw' if mark else 'blob'}/HEAD/{path})"

    code_or_link = r"(?s)```.*?```|`[^`]+`|(!?)\[([^]]+)\]\((?![a-z]+:|#)([^)\s]+)\)"
    return re.sub(code_or_link, replace, Path("README.md").read_text(encoding="utf-8"))


setup(long_description=description(), long_description_content_type="text/markdown", **extensions())
