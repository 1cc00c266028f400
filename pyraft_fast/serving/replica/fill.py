"""What a node tells the others of its memory."""

from __future__ import annotations

from typing import NamedTuple


class Fill(NamedTuple):
    """How full it is."""

    is_full: bool = False  # it refuses what may need more memory
    permille: int = 0  # of its limit, if keys may go for its sake
