"""The classes that only pydantic can store, and whose instances cannot change.

A write encodes each value that it has fetched once more, to see whether it was changed in place.
Among opaque types, only enums and the classes here are spared that. Having a hash proves nothing:
a model may be hashed by its id, while its other fields change. Subclasses do not count either,
since they may add attributes.
"""

from enum import Enum
from typing import Final

# By package and name, so that none of them has to be imported.
IMMUTABLE: Final = {
    "builtins": {"complex"},
    "fractions": {"Fraction"},
    "ipaddress": {
        f"IPv{version}{suffix}"
        for version in "46"
        for suffix in ("Address", "Interface", "Network")
    },
    "pathlib": {"Path", "PosixPath", "PurePath", "PurePosixPath", "PureWindowsPath"},
    "pydantic": {"AnyHttpUrl", "AnyUrl", "ByteSize", "HttpUrl", "SecretBytes", "SecretStr"},
    "pydantic_core": {"MultiHostUrl", "Url"},
    "re": {"Pattern"},
    "zoneinfo": {"ZoneInfo"},
}


def is_immutable(cls: type) -> bool:
    """Whether a class is listed, or is an enum."""
    package = cls.__module__.partition(".")[0]
    return issubclass(cls, Enum) or cls.__name__ in IMMUTABLE.get(package, ())
