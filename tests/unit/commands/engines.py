"""Fresh Lua engines, for tests that change a limit."""

from typing import Any

from pyraft_fast._commands.lua import scripts
from pyraft_fast._commands.lua.engine import LuaEngine
from pyraft_fast._legacy.commands.scripts import old_engines


def renew_engines(patch: Any) -> None:
    patch.setattr(scripts, "ENGINE", LuaEngine())
    patch.setattr(scripts, "OLD_ENGINES", old_engines())
