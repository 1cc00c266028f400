"""A progress line that overwrites itself."""

from __future__ import annotations

import sys


def progress(text: str) -> None:
    """Show what is being done; an empty text clears the line."""
    if sys.stderr.isatty():
        sys.stderr.write(f"\r\033[K{text}")
        sys.stderr.flush()
