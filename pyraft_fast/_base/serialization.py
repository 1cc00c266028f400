"""msgpack for messages and files, and the one way to validate what they contain.

A message's layout is a type. `convert` checks received data against it with msgspec. A `Struct`
ignores fields that it does not know and has defaults for those that older releases do not send.

The bytes are read by the msgpack package, because msgspec refuses text that is not UTF-8, and paths
and keys may be any bytes. Code that runs all the time uses `_entry.packb` and `_entry.unpackb`
instead, which take the same values and give the same bytes.
"""

from collections import deque
from collections.abc import Iterable
from typing import Annotated, Any, Final, NoReturn

import msgpack  # type: ignore[import-untyped, unused-ignore]
import msgspec

from pyraft_fast._base.limits import NESTING_MAX, RECORD_BYTES_MAX
from pyraft_fast.errors import CommandError, ProtocolError

type Buffer = bytes | bytearray | memoryview
type Unsigned = Annotated[int, msgspec.Meta(ge=0)]  # msgpack has none above 2**64 - 1

_ANY_BYTES: Final = "surrogateescape"
_SCALARS: Final = (str, int, float, bytes, bool, type(None))
_are_scalars: Final = frozenset(_SCALARS).issuperset


def packb(value: object) -> bytes:
    """Encode a value. Raises CommandError unless a log record could hold it."""
    try:
        data: bytes = msgpack.packb(_plain(value, 0), unicode_errors=_ANY_BYTES)
    except (ValueError, OverflowError) as error:
        raise CommandError(f"a value cannot be encoded: {error}") from None
    if len(data) > RECORD_BYTES_MAX:
        raise CommandError(f"an encoded value has at most {RECORD_BYTES_MAX} bytes")
    return data


def unpackb(data: Buffer) -> Any:
    """Decode the one value that fills `data`. Raises ProtocolError."""
    try:
        # msgpack allocates each list at its claimed length, so 60 KiB of nested claims would take
        # 500 MiB. Skipping the value first allocates nothing, and shows that all items are there.
        scanner = msgpack.Unpacker(max_buffer_size=len(data) + 1)
        scanner.feed(data)
        scanner.skip()
        value = msgpack.unpackb(
            data, unicode_errors=_ANY_BYTES, strict_map_key=False, ext_hook=_refuse_extension
        )
        return _plain(value, 0)
    except (ValueError, TypeError, RecursionError, msgpack.UnpackException) as error:
        # An older msgpack without its C extension lets a RecursionError escape from `skip`.
        raise ProtocolError(f"bad msgpack: {str(error) or type(error).__name__}") from None


def convert[T](value: object, layout: type[T], what: str) -> T:
    """Build a `layout` from decoded data. Raises a ProtocolError that names the bad field."""
    try:
        # Without builtin_types, msgspec would accept base64 text in place of bytes.
        return msgspec.convert(value, layout, builtin_types=(bytes,))
    except (msgspec.ValidationError, UnicodeError) as error:
        raise ProtocolError(f"{what} is malformed: {error}") from None


def one_of(words: Iterable[str]) -> msgspec.Meta:
    """A constraint for `Annotated[str, ...]` that allows only these words."""
    return msgspec.Meta(pattern=rf"^({'|'.join(words)})\Z")


def _plain(value: Any, depth: int) -> Any:
    """Reduce a value to the log's types, which are fewer than msgpack's. Raises ValueError."""
    if isinstance(value, _SCALARS):
        return value
    if depth >= NESTING_MAX:
        raise ValueError(f"values are nested deeper than {NESTING_MAX}")
    if isinstance(value, dict):
        if not all(isinstance(key, str | int | bytes) and type(key) is not bool for key in value):
            raise ValueError("a dict's key must be str, int or bytes")
        return {key: _plain(item, depth + 1) for key, item in dict(value).items()}
    if type(value) is list and _are_scalars(map(type, value)):
        return value
    if isinstance(value, list | tuple | deque) or getattr(type(value), "__raft_list__", False):
        return [_plain(item, depth + 1) for item in value]
    raise ValueError(f"the type {type(value).__name__} is not supported")


def _refuse_extension(code: int, data: bytes) -> NoReturn:
    raise ValueError(f"the extension type {code} is not supported")
