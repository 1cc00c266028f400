"""Warnings about plain handlers that probably do not do what their author meant.

Programs may rely on each of these behaviours, so nothing here changes data or replies. Each text
continues a sentence that begins with the handler's name: "handler 'pay' assigned to a key ...".
"""

from typing import Final

from pyraft_fast._native._keyspace import MACHINE_ADVICE
from pyraft_fast._output.loggers import get_logger

logger = get_logger(__name__)

DROPPED_EXPIRY: Final = (
    "assigned to a key that had a deadline, so that key will never expire. To keep the deadline, "
    "write node.data.set(key, value, keep_expiry=True); to remove it, pass keep_expiry=False"
)
ASSIGNED_HASH: Final = (
    "assigned a hash whose fields have had deadlines to {0}. Its fields do not expire there, and "
    "later changes to the old object may not be stored. Move it with node.call('rename', old, "
    "new), or assign dict(fields) for a copy without deadlines"
)
KEPT_FIELD_EXPIRY: Final = (
    "assigned to a field of {0} that has a deadline, so the new value expires too. To remove the "
    "deadline, write node.call('hset', key, field, value); to keep it, write "
    "node.call('hsetex', key, 'keepttl', 'fields', 1, field, value)"
)
KEY_TYPE: Final = (
    "stored a value under the key {0!r}, which is no str. Clients and node.call cannot reach that "
    "key, and it is never evicted. Write node.data[str(key)], or decode a key that is bytes"
)
DURATION_AS_DEADLINE: Final = (
    "set a deadline of {0} seconds after the start of 1970, so the key expires at once. For a "
    "duration, write node.set_ttl(key, node.now() + {0})"
)
OTHER_DATABASE: Final = (
    "was called by a client in database {0}, but its node.data is database 0. Decorate it with "
    "@raft.callers_database to use the client's, or with @raft.database_0 to leave it as it is. "
    "In a handler that takes (node, words), put that above any decorators of your own"
)
KEPT_CHANGES: Final = (
    "raised {0} after it had changed data, and those changes were kept. Check first and then "
    "change, or return the error instead of raising it if the changes are meant to stay"
)
# A list or dict that is stored in two places is copied, because a node that loads a snapshot gets
# two separate ones. In a small value that happens as soon as the handler ends, with this warning.
STORED_TWICE: Final = (
    "put one list or dict into two places, one of them in {0}; the other may be a constant of the "
    "program. The node has copied it, but in a large container that copy comes too late, and a "
    "change reaches both places. Store copy.deepcopy(part) instead"
)
# In a large value, only the later full check makes the copy. Other writes may have run in between.
SHARED_PART: Final = (
    "has used {0}, in which a list or dict was also held elsewhere. It is a copy now, but a change "
    "in the last moments may have reached both places. Store copy.deepcopy(part) instead"
)
LATE_ENUM: Final = (
    "has used {0}, which held a member of an enum. In a large container, the node does not replace "
    "a member with its value at once, so a handler may read either. Store member.value instead"
)
# The handler has called the Python function of a built-in command directly, without `node.call`.
# That function has stored a deque in place of a plain list, which the handler still holds.
REPLACED_LIST: Final = (
    "changed a list after a command's function had replaced it, so that change was not stored. "
    "Run the command with node.call, or fetch the list from node.data again"
)
INNER_TRUE: Final = (
    "answered with True inside a list or dict, which a Redis client gets as 'OK'. To send "
    "booleans, return raft.with_booleans(answer)"
)
TUPLE_ARGUMENT: Final = (
    "was called with a tuple, which a write gets as a list. Pass a list, and write "
    "tuple(words[{0}]) in the handler if it needs one"
)
# A handler is registered with pyraft's flags: 'r' for a read, and 'we' for a write.
INNER_WRITE: Final = (
    "sent the write {0!r} to its own node, which refused it. In a handler with the flags 'we', "
    "write node.call({0!r}, ...)"
)
NUMERIC_NAME: Final = (
    "passed a number to {0!r} as a key, field or member. Clients send text, and 7 is not the same "
    "name as '7'. Write node.call({0!r}, ...), which sends numbers as text"
)
BYTES_AS_REPR: Final = (
    "passed bytes to {0!r}, which takes b'x' as those four characters. Write "
    "node.call({0!r}, ...), which sends the bytes themselves"
)
DECODED_VALUES: Final = (
    "fetched hashes or lists with long binary values from node.data. Those have become Python "
    "strings, which take up to four times the memory until the node restarts. Commands leave them "
    "as they are: write node.call('hget', key, field) or node.call('llen', key)"
)
MACHINES_INNER_WRITE: Final = (
    "sent {0!r} from a machine's write, and the node refused it: " + MACHINE_ADVICE
)


class HandlerWarnings:
    """Logs each of the warnings above once per handler."""

    def __init__(self) -> None:
        self._logged: set[tuple[str, str]] = set()

    def warn(self, handler: str | None, warning: str, detail: object = None) -> None:
        """Log a warning with `detail` filled in. `handler` is None for the program's other code."""
        subject = "this program" if handler is None else f"handler {handler!r}"
        if (subject, warning) not in self._logged:
            self._logged.add((subject, warning))
            logger.warning("%s %s", subject, warning.format(detail))
