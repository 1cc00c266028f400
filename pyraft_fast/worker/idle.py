"""`@idle`, which lets a write handler answer without the log if it would change nothing."""

from pyraft_fast._commands.noop import idle

__all__ = ["idle"]
