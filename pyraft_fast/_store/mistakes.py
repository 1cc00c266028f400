"""The likely mistakes of handlers and of `node.request`, which the node refuses.

Each would lose or garble data without a sign. Each text says what to write instead.
"""

from typing import Final

from pyraft_fast._native._keyspace import MACHINE_ADVICE
from pyraft_fast.errors import CommandError

DROPPED_EXPIRY: Final = (
    "{0} has a deadline, and the assignment does not say what becomes of it. To keep it, write "
    "node.data.set(key, value, keep_expiry=True); to remove it, pass keep_expiry=False"
)
KEPT_FIELD_EXPIRY: Final = (
    "a field of {0} has a deadline, and the assignment does not say what becomes of it. To remove "
    "it, write node.call('hset', key, field, value); to keep it, write "
    "node.call('hsetex', key, 'keepttl', 'fields', 1, field, value)"
)
ASSIGNED_HASH: Final = (
    "the fields of a hash would lose their deadlines in {0}. Move the hash with "
    "node.call('rename', old, new), or assign dict(fields) for a copy without deadlines"
)
KEY_TYPE: Final = (
    "the key {0!r:.100} is no str, so clients and node.call could not reach it. Write "
    "node.data[str(key)], or decode a key that is bytes"
)
DURATION_AS_DEADLINE: Final = (
    "set_ttl takes a point in time, and {0} seconds after the start of 1970 have long passed. For "
    "a duration, write node.set_ttl(key, node.now() + {0})"
)
OTHER_DATABASE: Final = (
    "this connection has selected database {0}, but the handler works in database 0. Decorate it "
    "with @raft.callers_database to use the client's, or with @raft.database_0 to leave it as it "
    "is. In a handler that takes (node, words), put that above any decorators of your own"
)
TUPLE_ARGUMENT: Final = (
    "a write would get this tuple as a list. Pass a list, and write tuple(words[{0}]) in the "
    "handler if it needs one"
)
# A handler is registered with pyraft's flags: 'r' for a read, and 'we' for a write.
INNER_WRITE: Final = (
    "a handler cannot send {0!r} through the log of its own node. In a handler with the flags "
    "'we', write node.call({0!r}, ...), or call the function of your own handler"
)
MACHINES_INNER_WRITE: Final = "a machine's write cannot send {0!r}: " + MACHINE_ADVICE
NUMERIC_NAME: Final = (
    "{0!r} has got a number as a key, field or member. Clients send text, and 7 is not the same "
    "name as '7'. Write node.call({0!r}, ...), which sends numbers as text"
)
BYTES_AS_REPR: Final = (
    "{0!r} would take b'x' as those four characters. Write node.call({0!r}, ...), which sends the "
    "bytes themselves"
)


class InnerWrite(CommandError):
    """A command has sent a write to its own node. Unlike other errors, `node.request` raises it."""
