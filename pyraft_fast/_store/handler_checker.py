"""The slow paths of the compiled wrapper around a write handler, which mostly word its errors.

The wrapper finds the problem (`ext/journal/_keyspace_transaction.pxi`). If one of these errors
leaves the handler, the journal undoes its write.
"""

from typing import NoReturn

from pyraft_fast._base.limits import BULK_BYTES_MAX, MIB
from pyraft_fast._native._keyspace import storable_key, storable_with_enums
from pyraft_fast._store.full_checks import name_of
from pyraft_fast._store.mistakes import ASSIGNED_HASH, DROPPED_EXPIRY, KEPT_FIELD_EXPIRY, KEY_TYPE
from pyraft_fast._store.store import Key, Store
from pyraft_fast._store.unstorable import SHOWN_MAX, fault_of, kind_of_key
from pyraft_fast._store.words import raw, text
from pyraft_fast.errors import SURELY_NOT, RaftException


class HandlerChecker:
    """The callbacks of one handler's wrapper."""

    def __init__(self, store: Store, handler: str | None) -> None:
        self._store = store
        self.handler = handler  # its name

    def takes_enums(self) -> bool:
        """Whether the members of str and int enums are stored as their values."""
        return True

    def _is_storable(self, value: object) -> bool:
        return storable_with_enums(value)

    def settle(self, key: object, value: object) -> object:
        """Return a storable equivalent of a value that is being assigned, or raise TypeError.

        Only a str can have one. Bytes that are not valid UTF-8 are held as surrogate escapes, and
        concatenation can put two halves of a character side by side. A snapshot would read those
        back as one character, so we join them now.
        """
        if not storable_key(key, False):  # False selects the rules for top-level keys
            raise TypeError(f"{kind_of_key(key)} cannot be a key of the data; use a str")
        if type(value) is str:
            try:
                return text(raw(value))
            except UnicodeEncodeError:
                pass
        return self.refuse_value(key, value)

    def promises_no_effect(self, error: BaseException) -> bool:
        """Whether an error, such as TRYAGAIN, tells a client that it may safely retry."""
        if not isinstance(error, RaftException):
            return False
        # A Redis client sees only the code, so another class with such a code promises the same.
        return isinstance(error, SURELY_NOT) or error.code in [kind.code for kind in SURELY_NOT]

    def refuse_value(self, key: object, value: object) -> NoReturn:
        raise TypeError(fault_of(key, value, self._is_storable)) from None

    def refuse_length(self, key: object) -> NoReturn:
        raise TypeError(
            f"key {key!r:.{SHOWN_MAX}}: a string of more than {BULK_BYTES_MAX // MIB} MiB cannot "
            "be stored; split it"
        )

    def refuse_key(self, key: object) -> NoReturn:
        raise TypeError(KEY_TYPE.format(key))

    def refuse_dropped_expiry(self, key: Key) -> NoReturn:
        raise RuntimeError(DROPPED_EXPIRY.format(name_of(self._store, key)))

    def refuse_kept_field_expiry(self, key: Key) -> NoReturn:
        raise RuntimeError(KEPT_FIELD_EXPIRY.format(name_of(self._store, key)))

    def refuse_assigned_hash(self, key: Key) -> NoReturn:
        raise RuntimeError(ASSIGNED_HASH.format(name_of(self._store, key)))
