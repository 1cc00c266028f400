"""Tells which of two releases should run a write: the one that knows the added fields.

Suppose a release adds `paid` to `Order`, and the leader still has the old class. To the old class,
`paid` is an unknown field. If a write changes an order in place, that field is simply kept. But if
it stores another object under the same key, we must guess, and we copy the field over. That is
right for `replace(order, state="sent")`, but it makes a brand-new `Order(...)` count as paid. A
node with the new class need not guess.

So nodes with different classes exchange *outlines* (`own`, `learn`), which list their fields and
the signatures of their writes. The leader normally runs all writes. During a rollout it can pause,
and let a follower run some calls and propose their changes. Its write pipeline asks us:

- `is_newer_here`: may the leader run calls from a sender with other types? If not, the sender does.
- `newer_node`: which follower should run the calls if they meet an unknown field on the leader?

*Newer* means only that a release has added a field, and the other one has added none. If release 2
merely removes a field of release 1, neither counts as newer: release 2 knows no additional field,
and the additional field of release 1 is no longer wanted.

Below, `names` has the command of each call in a batch, and `code` is the batch's checksum of their
types. A `nid` is a node's id.
"""

import re
import zlib
from collections import defaultdict
from collections.abc import Callable, Collection, Iterable, Mapping, Sequence
from itertools import product
from typing import Final

import msgspec

from pyraft_fast._base.limits import MIB
from pyraft_fast._commands import pins
from pyraft_fast._commands.upgrades import PeerReleases
from pyraft_fast._store.agreement import unpinned
from pyraft_fast.errors import ProtocolError
from pyraft_fast.machines._classes.method import Method
from pyraft_fast.machines._values.class_changes.places import places_in
from pyraft_fast.machines._values.codecs import RecordCodec
from pyraft_fast.machines._versions.catalog import catalog
from pyraft_fast.machines._versions.releases.command_schemas import argument_paths, command_schema
from pyraft_fast.machines._versions.releases.release import Release
from pyraft_fast.machines._versions.schemas.losses import differences
from pyraft_fast.machines._versions.schemas.schema import Type, declared_paths
from pyraft_fast.machines._versions.serving.lineage import Lineage

OUTLINE_BYTES_MAX: Final = 16 * MIB  # after decompression
OWN: Final = ""  # in place of this node's id


class Signature(msgspec.Struct, array_like=True):
    """The parameters and the answer of a write."""

    # A checksum of the write's parameters and answer, and of its machine's whole schema and labels.
    # So a new field in the state changes it too. It covers each of the node's classes that has this
    # write. `_batch_checksum` adds these up for a batch.
    code: int
    version: int
    since: int  # the version since which it has meant the same
    required_count: int
    parameters: list[tuple[str, Type]]  # a variadic one comes last, with a star before its name
    answer: Type
    # For the answer and then each parameter: the declared names of renamed fields, by stored name.
    renames: list[dict[str, str]]

    def accepts(self, older: Signature, is_typed: bool) -> bool:
        """Whether this write can run a call that was made for `older`.

        Python callers (`is_typed`) use the stored names of fields, and others the declared ones.
        """
        if (self.version, self.since) != (older.version, older.since):
            return False
        if self.required_count > older.required_count or len(self.parameters) < len(
            older.parameters
        ):
            return False
        if not is_typed and self.renames[: len(older.renames)] != older.renames:
            return False
        # `differences` reports nothing if a type is the same, or has only gained alternatives or
        # fields with a default. Our additional parameters are optional, as checked above.
        for (old_name, old), (name, new) in zip(older.parameters, self.parameters, strict=False):
            if name != old_name or any(differences(name, old, new)):
                return False
        return not any(differences("the answer", older.answer, self.answer))


class StateOutline(msgspec.Struct, array_like=True):
    """The class that a node has for a machine's state."""

    version: int
    checksum: int
    fields: frozenset[str]  # paths, such as "orders" and "orders[].paid"


class Outline(msgspec.Struct, array_like=True):
    """The machines that a node can use, and their writes."""

    machines: dict[str, StateOutline]
    writes: dict[str, Signature]


class Outlines(PeerReleases):
    """The outlines of this node and its peers."""

    def __init__(
        self, lineages: Callable[[], Mapping[str, Lineage]], write_checksums: Mapping[str, int]
    ) -> None:
        self._lineages = lineages
        self._write_checksums = write_checksums
        self._outlines = {OWN: Outline({}, {})}  # by node
        self._encoded = b""  # this node's
        self._in_charge: dict[str, int] | None = None  # the versions in this node's outline
        self._entries: list[catalog.CatalogEntry] = []  # on which `_verdicts` rest
        self._verdicts: dict[tuple[str, str, str], bool] = {}  # the cached results of `_may_run`
        # The cache for `is_declared` and `is_removed`, with the answers of the second.
        self._other_fields: dict[tuple[type, object], bool] | None = None

    def own(self) -> bytes:
        """Return this node's encoded outline, which its peers pass to `learn`."""
        self._refresh()
        return self._encoded

    def learn(self, nid: str, data: bytes) -> None:
        try:
            packed = zlib.decompressobj().decompress(data, OUTLINE_BYTES_MAX)
            self._outlines[nid] = msgspec.msgpack.decode(packed, type=Outline)
        except (zlib.error, msgspec.DecodeError, RecursionError) as error:
            raise ProtocolError(f"invalid outline of a release: {error}") from None
        self._clear_caches()

    def forget(self, nid: str) -> None:
        self._outlines.pop(nid, None)
        self._clear_caches()

    def _clear_caches(self) -> None:
        self._verdicts.clear()
        self._other_fields = None

    def is_declared(self, record: type, field: str | int) -> bool:
        """Whether another class of a machine has this field, in a place where ours has `record`.

        That class may be in the catalog, on another node, or a later version in this program. A
        field of a record that is stored as an array is given by its position.
        """
        return (record, field) in self._fields_of_others()

    def is_removed(self, record: type, field: str | int) -> bool:
        """Like `is_declared`, for the classes that the catalog has or has had."""
        return self._fields_of_others().get((record, field), False)

    def _fields_of_others(self) -> dict[tuple[type, object], bool]:
        self._refresh()
        fields = self._other_fields
        if fields is None:
            fields = {}
            for name, lineage in self._lineages().items():
                classes = _classes_by_path(lineage.releases.get(lineage.active, lineage.newest))
                running, recorded = self._running_paths(name, lineage), _recorded_paths(lineage)
                for path in (*running, *recorded):
                    # In "seats[].place[2].row", the field has the name "row" and the position 2.
                    parent, _, last = path.rpartition(".")
                    keys = [last, *map(int, re.findall(r"\[(\d+)\]$", parent))]
                    parent = catalog.common_spelling(path).rpartition(".")[0]
                    fields |= dict.fromkeys(product(classes[parent], keys), path in recorded)
            self._other_fields = fields
        return fields

    def _running_paths(self, machine: str, lineage: Lineage) -> set[str]:
        """The paths in a machine's fields and arguments, in the classes of all nodes."""
        paths: set[str] = set()
        for release in lineage.releases.values():
            paths |= declared_paths(release.current.schema)
            paths |= argument_paths(release.current.commands)
        for outline in self._outlines.values():
            paths |= outline.machines[machine].fields if machine in outline.machines else set()
        for name, method in lineage.newest.shape.methods.items():
            for outline in self._outlines.values():
                if method.name in outline.writes:
                    paths |= argument_paths({name: outline.writes[method.name]})
        return paths

    def is_newer_here(self, names: Sequence[str], code: int) -> bool:
        """Whether this node is newer than a batch's sender, and accepts all its calls."""
        return bool(self._newer_than_sender([OWN], names, code))

    def newer_node(self, names: Sequence[str], code: int, nids: Collection[str]) -> str:
        """Return a node that can run the batch, and is newer than its sender and us; or "".

        `learn` must have been called for each of `nids`.
        """
        return min(self._newer_than_sender(nids, names, code), default="")

    def _newer_than_sender(self, nids: Iterable[str], names: Sequence[str], code: int) -> list[str]:
        """Return those of `nids` that are newer than a batch's sender, and accept all its calls.

        A batch does not name its release. We take the first outline whose signatures add up to the
        batch's `code`, and return no node if there is none. Several outlines may match. They then
        agree on these writes and on the fields of their machines, but may differ in other machines.
        """
        self._refresh()
        # Our own outline is the first. So a batch with our types is taken to be from our release,
        # and we never count as newer than its sender.
        for sender, outline in self._outlines.items():
            if _batch_checksum(outline, names) == code:
                distinct = set(names)
                return [
                    nid
                    for nid in nids
                    if all(self._may_run(nid, sender, name) for name in distinct)
                ]
        return []

    def _may_run(self, nid: str, sender: str, name: str) -> bool:
        """Whether a node is newer than a call's sender and this node, and accepts the call."""
        command, is_typed = unpinned(name.lower()), pins.is_typed(name)
        key = nid, sender, f"{command}@" if is_typed else command
        if key not in self._verdicts:
            runner, older = self._outlines[nid], self._outlines[sender]
            signature = runner.writes.get(command)
            self._verdicts[key] = (
                signature is not None
                and signature.accepts(older.writes[command], is_typed)
                and self._is_newer(runner, older)
                and (nid == OWN or self._is_newer(runner, self._outlines[OWN]))
            )
        return self._verdicts[key]

    def _is_newer(self, outline: Outline, other: Outline) -> bool:
        return self._has_added(outline, other) and not self._has_added(other, outline)

    def _has_added(self, outline: Outline, other: Outline) -> bool:
        """Whether `outline` has a field that `other` lacks because it is older.

        The catalog has the last class that all nodes shared. If `other` lacks one of that class's
        fields, it has removed the field, which does not count. The exception is a class that was in
        charge before, and is back through a rollback.
        """
        for name, lineage in self._lineages().items():
            ours, theirs = outline.machines.get(name), other.machines.get(name)
            # Fields are comparable only within one version. A migration may change any of them.
            if ours is None or theirs is None or ours.version != theirs.version:
                continue
            added = ours.fields - theirs.fields
            if theirs.checksum not in lineage.entry.former:
                added -= declared_paths(lineage.entry.schema)
            if added:
                return True
        return False

    def _refresh(self) -> None:
        """Follow the catalog, which says which classes are in charge."""
        lineages = self._lineages()
        entries = [lineage.entry for lineage in lineages.values()]
        in_charge = {
            name: lineage.active
            for name, lineage in lineages.items()
            if not lineage.conflict and lineage.active in lineage.releases
        }

        if in_charge != self._in_charge:
            outline = self._outlines[OWN] = self._outline_of(in_charge)
            packed = msgspec.msgpack.encode(outline, order="deterministic")
            self._encoded = zlib.compress(packed)
        if in_charge != self._in_charge or entries != self._entries:
            self._clear_caches()
        self._in_charge, self._entries = in_charge, entries

    def _outline_of(self, in_charge: Mapping[str, int]) -> Outline:
        outline = Outline({}, {})
        for machine, version in in_charge.items():
            release = self._lineages()[machine].releases[version]
            # We use `current`, the description from level 9 on, whichever kind the catalog has.
            fields = declared_paths(release.current.schema)
            outline.machines[machine] = StateOutline(version, release.current.checksum, fields)
            for name, method in release.methods.items():
                if method.is_write and name in self._write_checksums:
                    outline.writes[name] = _signature_of(
                        method, version, self._write_checksums[name]
                    )
        return outline


def _signature_of(method: Method, version: int, code: int) -> Signature:
    schema = command_schema(method)
    renames = [
        {stored: own for stored, own in form.traits.stated.items() if stored != own}
        for form in (method.answer, *method.forms)
    ]
    return Signature(
        code, version, method.since, method.least, schema.parameters, schema.answer, renames
    )


def _recorded_paths(lineage: Lineage) -> set[str]:
    """The paths in a machine's fields and arguments that the catalog has, or has had."""
    entry = lineage.entry
    paths = {*declared_paths(entry.schema), *declared_paths(entry.removed), *entry.drops}
    if history := entry.history:
        paths.update(history.deleted, history.removed_arguments, argument_paths(history.commands))
    return paths


def _classes_by_path(release: Release) -> dict[str, set[type]]:
    """The record classes in a machine's fields and arguments, by paths in `common_spelling`."""
    classes = defaultdict(set)
    forms = {
        f"{field}[]" if field in release.tables else field: form
        for field, form in release.shape.value_types.items()
    }
    for name, method in release.shape.methods.items():
        forms |= {f"{name} {at}": form for at, form in enumerate(method.forms, 1)}
    for start, form in forms.items():
        for path, codec, _ in places_in(form.codec):
            if isinstance(codec, RecordCodec):
                classes[catalog.common_spelling(f"{start}{path}.")[:-1]].add(codec.cls)
    return classes


def _batch_checksum(outline: Outline, names: Sequence[str]) -> int | None:
    """The code that a node would give this batch, or None if it lacks one of the writes."""
    # This must match the sender's sum, which begins at CHECKSUM_START in `machine_writes.routing`.
    code = 1
    for name in names:
        signature = outline.writes.get(unpinned(name.lower()))
        if signature is None:
            return None
        code += signature.code
    return code
