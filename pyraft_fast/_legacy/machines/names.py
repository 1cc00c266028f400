"""The pairs of field names that release 0.6 refused as a rename with another type.

Every such pair gets a question; see `machines._versions.renames`. A node keeps refusing these, and
only warns about the rest, so that a program starts exactly if it did with 0.6.
"""

from __future__ import annotations

import re


def was_refused(removed: str, added: str) -> bool:
    """Whether two names have a word in common, as "tag" and "tags" do, but not "at" or "is"."""
    return bool(_words(removed) & _words(added))


def _words(name: str) -> set[str]:
    return {word.lower().removesuffix("s") for word in re.findall(r"[A-Za-z][a-z]{2,}", name)}
