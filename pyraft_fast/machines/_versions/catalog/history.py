"""The part of a catalog entry that says what has happened to a machine, from level 12 on.

Programs delete their old classes and converters, and copy them by mistake. So only the catalog can
tell whether a converter has run, or which parameters the callers of a command know.

An entry from an earlier level has no history. It gets one when the class in charge is next
recorded, whose migration we then take to have run. Other releases read these structures as JSON, so
their fields must keep their names.
"""

import zlib
from enum import StrEnum
from typing import Final

import msgspec

from pyraft_fast.machines._versions.schemas.labels import Labels
from pyraft_fast.machines._versions.schemas.schema import Schema, Type

MIGRATIONS_MAX: Final = 32  # that a history keeps
FORMER_SCHEMAS_MAX: Final = 8  # for each command
UNDOINGS_MAX: Final = 64


class ConverterStep(msgspec.Struct, frozen=True):
    """A function with `@converts`, which takes the values of the field `source`."""

    source: str
    name: str
    code: int  # a checksum of its body, or 0 if it has no source file


class Steps(msgspec.Struct, frozen=True, omit_defaults=True):
    """The migration to one version."""

    version: int
    converters: dict[str, ConverterStep] = {}  # by the field that they fill
    migrate: int | None = None  # like `ConverterStep.code`, if there is a `migrate`
    drops: list[str] = []  # whole fields
    # The alternatives that each path had before its type was changed, as {"refunds[]": ["float"]}.
    former_types: dict[str, list[str]] = {}
    # From level 13, checksums that also cover the helpers and constants of each converter, by its
    # field, and of `migrate`, under "".
    logic: dict[str, int] = {}

    @property
    def line(self) -> str:
        """The text by which a class `accepts` that this very code has not run on the data."""
        codes = {field: converter.code for field, converter in self.converters.items()}
        data = msgspec.json.encode([codes, self.migrate, self.drops, self.logic], order="sorted")
        return f"migration {zlib.crc32(data):08x}"

    @property
    def is_empty(self) -> bool:
        return not (self.converters or self.drops) and self.migrate is None


class CommandSchema(msgspec.Struct, frozen=True, omit_defaults=True):
    """The parameters and the answer of a command."""

    parameters: list[tuple[str, Type]]  # a variadic one comes last, with a star before its name
    required_count: int
    answer: Type
    answer_labels: Labels = {}


class Mark(StrEnum):
    """A fact about the values at one path that their type in the schema does not show."""

    SECRET = "secret"
    OPEN = "open"  # a record that takes undeclared fields
    TAG_FIRST = "tag first"  # a record that is stored as an array, behind its tag


class Display(msgspec.Struct, frozen=True, omit_defaults=True):
    """How tools show the data of the recorded class, which they do not have."""

    attributes: dict[str, str] = {}  # the machine's renamed fields, by their stored names
    constants: list[str] = []  # the `Final` fields, whose recorded defaults may be out of date
    marks: dict[str, dict[str, Mark]] = {}  # by field, and by path as labels spell it
    # The declared order of stored names, since a schema is stored sorted. A record's key is a field
    # with a path, as in "orders[]", and the machine's is "".
    orders: dict[str, list[str]] = {}
    secret_writes: list[str] = []  # whose timers' arguments must be masked


class History(msgspec.Struct, frozen=True, omit_defaults=True):
    """The migrations that have run, and all that the recorded class has beside its schema."""

    migrations: list[Steps] = []  # oldest first; a version whose steps are unknown is left out
    commands: dict[str, CommandSchema] = {}  # by their name in the class
    # The checksums of each command's earlier schemas in this version, to recognise a rollback.
    former_commands: dict[str, list[int]] = {}
    unannotated: Schema = {}  # the fields like `count = 0`
    deleted: list[str] = []  # the paths that a `drops` has named, until they are declared again
    integers: list[str] = []  # the paths that have gone from int to Decimal in this version
    display: Display = msgspec.field(default_factory=Display)
    is_retired: bool = False  # all nodes have had a release without this machine

    # These are recorded from level 13 on, and `options` is None until then.
    options: dict[str, Labels] | None = None  # by field or "command()"; see `options`
    unique: list[str] = []  # the unique indexes, which the data obey
    # The lines of `accepts` that would undo this version's accepted edits. A rollback needs none.
    undoings: list[str] = []
    removed_arguments: list[str] = []  # the paths of fields, which older callers may still send

    def steps_to(self, version: int) -> Steps | None:
        """The migration to a version, or None if it is unknown. Nothing migrates to version 1."""
        known = {steps.version: steps for steps in (Steps(1), *self.migrations)}
        return known.get(version)
