"""A log entry, as the Raft core sees it.

The same sealed record goes to the disk, the peers and the ring, byte for byte. The core reads its
index, term and kind, and never looks at the commands inside.
"""

from __future__ import annotations

from pyraft_fast._native._wire import Entry

__all__ = ["Entry"]
