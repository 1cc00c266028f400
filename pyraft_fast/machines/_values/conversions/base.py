"""The attributes and steps that all conversions of a type share."""

from typing import Any

from pyraft_fast._native._msgpack import new_reader, new_writer
from pyraft_fast.machines._values.codecs.base import Codec
from pyraft_fast.machines._values.data.plain import decode, encode
from pyraft_fast.machines._values.messages import title_of
from pyraft_fast.machines._values.purpose import Purpose
from pyraft_fast.machines._values.traits import Traits


class BaseConversions:
    """Holds the codec of the annotation `kind`. `where` names that annotation in errors."""

    def __init__(self, kind: Any, root: Codec, traits: Traits, where: str, is_simple: bool) -> None:
        self.kind = kind
        self.where = where
        self.title = title_of(kind)
        self.root = root
        self.codec = root.bare  # without its outermost constraints
        self.traits = traits
        self.is_simple = is_simple
        # `ValueType` sets these three.
        self.takes_raw_text = False  # a Redis client's word is the value's bytes, and not base64
        self.unsent_default: Any = None  # a parameter's default that is no value, as a sentinel
        self.unfilled_root: Codec | None = None  # the codec with `Any` for some type variables

        # Every call needs these traits, and compiled attributes are faster to read.
        self.classes = traits.classes  # of the records inside
        self.has_records = traits.has_records
        self.has_open_models = traits.has_open_models  # a model allows undeclared fields
        self.has_limits = traits.has_limits
        self.has_generated = traits.has_generated  # a default comes from a factory, like `uuid4`
        self.has_enums = bool(traits.enums)
        self.has_fallbacks = traits.has_fallbacks  # an enum has its own `_missing_`
        self.has_iterables = traits.has_iterables
        self.escapes_null = traits.escapes_null  # the keys None and "null" must be kept apart
        self._has_zones = traits.has_zones
        self._has_two_formats = traits.has_two_formats  # data may be in pydantic's format or ours

    def _to_bytes(self, value: Any, purpose: Purpose) -> bytes:
        out = new_writer(encode, False)
        self.root.write(value, out, purpose)
        return out.finish()

    def _from_bytes(self, encoded: bytes, purpose: Purpose) -> Any:
        source = new_reader(encoded, decode)
        value = self.root.read(source, purpose)
        source.finish()
        return value


def may_name_zone(encoded: bytes) -> bool:
    """Whether msgpack may hold a time in a named zone, which ends like "[Europe/Paris 0]".

    The digit is the time's `fold`, 0 or 1. The search for a single byte is much quicker than the
    others, and rules out most data.
    """
    return encoded.find(b"]") >= 0 and (encoded.find(b" 0]") >= 0 or encoded.find(b" 1]") >= 0)
