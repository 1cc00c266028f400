"""The entry point of scripting.

Every node loads it at the start, because any log entry may hold a script, and a write must not
import anything.
"""

from typing import Final

from pyraft_fast._commands.lua import functions, scripts
from pyraft_fast._commands.lua.functions import do_function, libraries_of
from pyraft_fast._commands.lua.script_run import SCRIPT_COMMANDS, ScriptCommand, ScriptRun

__all__ = [
    "MODULES", "ScriptCommand", "ScriptRun", "do_function", "is_callable_from_script",
    "libraries_of",
]  # fmt: skip

MODULES: Final = scripts, functions  # each has its `COMMANDS`


def is_callable_from_script(name: str) -> bool:
    """Whether `redis.call` can run a command."""
    return name in SCRIPT_COMMANDS
