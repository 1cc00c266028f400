"""Lets a caller send a record back with the fields that its own class lacks.

Nodes get a release before their clients do. So an old client may fetch a booking that has the new
field `phone`, change its state, and save it. We keep such fields beside the very object that the
caller has got, and add them to its data when it is an argument.

A copy has no such fields. The node then refuses to store it over a value of them
(`UnknownFields.note_lacking`).
"""

from functools import cache
from typing import Any, Final

from pyraft_fast._output.loggers import get_logger
from pyraft_fast.machines._values.data.plain import plain, replace_scalars
from pyraft_fast.machines._values.records.by_identity import ByIdentity
from pyraft_fast.protocol.replies import Boolean

logger = get_logger(__name__)

# The classes of which a record has come with such fields. Others need no lookup.
CLASSES: Final[set[type]] = set()
_FIELDS: Final[ByIdentity[dict[Any, Any]]] = ByIdentity()


def keep(cls: type, record: Any, unknown: dict[Any, Any]) -> None:
    """Remember the unknown fields of a record in an answer, by their names or positions."""
    if unknown:
        _FIELDS.put(record, plain(replace_scalars(unknown, Boolean, bool)))
        CLASSES.add(cls)


def add_to(data: dict[Any, Any], record: Any) -> None:
    """Add the fields that a record has come with to the data of its known ones."""
    for name, item in (_FIELDS.get(record) or {}).items():
        data.setdefault(name, item)


@cache
def warn_lacking(name: str) -> None:
    """Report an answer that lacks a field, since the node has removed it or has yet to add it."""
    logger.warning(
        "an answer lacks the field %r, which gets its default. If the node runs an older release "
        "than this caller, the stored value may differ, and saving the record would overwrite it: "
        "upgrade the nodes first",
        name,
    )
