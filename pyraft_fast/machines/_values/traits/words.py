"""Tells how to read an argument that arrives as a string or as bytes.

A Redis client sends only text. Its `[1,2]` is JSON if the parameter is a `list[int]`, and a plain
string if it is a `str`. So these flags concern only the outermost type.
"""

from typing import Final

from msgspec import inspect as msgspec_types

from pyraft_fast.machines._values.codecs import Choice, Codec, Scalar
from pyraft_fast.machines._values.special_codecs.pseudo_scalar import PseudoScalar
from pyraft_fast.machines._values.traits.contents import TypeContents

BINARY: Final = (msgspec_types.BytesType, msgspec_types.ByteArrayType, msgspec_types.MemoryViewType)


class WordTraits(TypeContents):
    """The facts that matter if a type is that of a parameter."""

    def __init__(self, root: Codec) -> None:
        super().__init__(root)
        # A text that begins with "[" or "{" is taken for JSON, unless a Python caller has marked it
        # as a string with the prefix VERBATIM (see `conversions.words`).
        self.takes_json = not isinstance(root, Scalar)
        self.takes_text = _takes_text(root)
        self.takes_bytes = _takes_bytes(root)
        kinds = self.scalar_types - {msgspec_types.NoneType}
        self.is_bytes = isinstance(root, Scalar) and bool(kinds) and kinds <= {*BINARY}


def _takes_text(codec: Codec) -> bool:
    """Whether a string may be a value of this type, and not just the JSON for one."""
    if isinstance(codec, PseudoScalar):
        return True
    if isinstance(codec, Scalar):
        return codec.allows(
            msgspec_types.StrType,
            msgspec_types.LiteralType,
            msgspec_types.EnumType,
            msgspec_types.AnyType,
        )
    return isinstance(codec, Choice) and any(_takes_text(member.bare) for member in codec.members)


def _takes_bytes(codec: Codec) -> bool:
    """Whether bytes may be a value of this type."""
    members = codec.members if isinstance(codec, Choice) else [codec]
    return any(
        isinstance(member, Scalar) and member.allows(*BINARY, msgspec_types.AnyType)
        for member in members
    )
