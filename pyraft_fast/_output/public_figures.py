"""Removes the texts of errors from a node's figures, for INFO, metrics and the status page.

Any such text may quote a key, a value or an argument. It is replaced whole, by a sentence of ours
and names from the program's source.
"""

import re
from collections.abc import Mapping
from typing import Any, Final

SEE_STATUS: Final = "`pyraft-fast status` has the details"
# The fields that may quote data, and what is said in their place.
SUMMARIES: Final = {
    "machines_refused": "the program does not fit the data",
    "migrations_failed": "a migration has failed",
    "values_unstorable": "some values make snapshots and backups fail",
    "last_repair": "data were repaired",
}


def public_figures(info: Mapping[str, Any]) -> dict[str, Any]:
    """Return a copy of the figures without those texts."""
    figures = dict(info)
    for field, summary in SUMMARIES.items():
        if info.get(field):
            figures[field] = f"{summary}{_machines_in(info, info[field])}; {SEE_STATUS}"
    figures["moves"] = [
        {**move, "message": move["message"] and "the log of the source's leader says why"}
        for move in info.get("moves", ())
    ]
    return figures


def _machines_in(info: Mapping[str, Any], text: str) -> str:
    """Name the machines with which the parts of a text begin."""
    subjects = re.findall(r"(?:^|; )([^\s:]+)", text)
    names = [one["name"] for one in info.get("machines", ()) if one["name"] in subjects]
    return f" ({', '.join(names)})" if names else ""
