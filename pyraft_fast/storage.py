"""Access to snapshot files, for scripts that inspect or rewrite those of a stopped node."""

from pyraft_fast._storage import snapshot

__all__ = ["snapshot"]
