"""The changes to a stored type that need no migration, and the losses that others would cause.

A field may be removed, because its data stay as those of an unknown field. A type may be widened.
But if `title` vanishes and `subject` appears, the release must say whether that is a rename, or
every subject would seem empty. That is a loss if `subject` could hold the titles.
`rename_verdicts` asks about all other pairs.

Some changes suit most values but not all, like that from `int` to `float`. Those are *doubts*,
which `evidence` settles by looking at the data.
"""

import re
from collections.abc import Callable, Collection, Mapping
from typing import Final

from pyraft_fast.machines._versions.schemas.alignment import aligned, in_terms_of
from pyraft_fast.machines._versions.schemas.annotation_advice import (
    AnnotationAdvice,
    Stated,
    is_stated_new,
    lacks_default,
    last_name,
    none_stated,
    renamed_class_advice,
)
from pyraft_fast.machines._versions.schemas.losses import (
    KEYS,
    Cause,
    Loss,
    differences,
    retyped,
    undeclared,
)
from pyraft_fast.machines._versions.schemas.schema import (
    OPTIONAL,
    TABLE,
    Type,
    is_bare,
    record_fields,
)

# Marks a scalar that is declared through a NewType or an alias, and so is stored as msgpack. We
# ignore the mark except for `bytes`, since any other bare value can be told from msgpack.
WRAPPED: Final = "NewType of "


class Evolution:
    """Compares stored types (`old`) with those of a class (`new`), and collects the findings.

    Both are in the form that `schema` describes.

    - `left_behind` has the types of the fields that earlier releases have removed, by path.
    - `stated` finds the class's `Stored(name=...)` annotations.
    - `dropped` has the paths in the class's `drops`.

    An *heir* of a removed field is a new field that may be the same one under another name.
    """

    def __init__(
        self,
        left_behind: Mapping[str, Type] = frozendict(),
        stated: Stated = none_stated,
        dropped: Collection[str] = (),
        has_whole_decimals: bool = True,
    ) -> None:
        self._left_behind = left_behind
        self._stated = stated
        self._dropped = dropped
        self._advice = AnnotationAdvice(left_behind, stated)
        self._has_whole_decimals = has_whole_decimals  # stored as ints, which needs level 12
        self.losses: list[Loss] = []  # why the class cannot use the data
        self.doubts: list[Loss] = []
        self.removed: dict[str, Type] = {}  # the fields that the class lacks, by path
        self.added: dict[str, Type] = {}  # the fields of records that only the class has
        self.widened: dict[str, str] = {}  # new values that the earlier release cannot read
        self.required: list[str] = []  # the removed fields that the earlier release needs

    def lose(self, name: str, old: Type) -> None:
        """Count a whole field of a machine as lost."""
        self.losses += differences(name, old, None)

    def doubt(self, is_doubtful: Callable[[Loss], bool]) -> None:
        """Leave some of the losses found so far to the data."""
        self.doubts += filter(is_doubtful, self.losses)
        self.losses = [loss for loss in self.losses if not is_doubtful(loss)]

    def compare_field(self, name: str, old: Type, new: Type) -> None:
        """Compare a whole field of a machine."""
        # A plain `bytes` field is stored as it is, and `bytes | None` as msgpack, which is bytes
        # too. We could not tell old values from new ones, so this type cannot be widened.
        is_raw = [is_bare(described) and "bytes" in _values(described) for described in (old, new)]
        if is_raw[0] != is_raw[1]:
            found = differences(name, old, new, may_grow=False)
            self.losses += [loss._replace(cause=Cause.RESHAPED) for loss in found]
        else:
            self.compare(name, old, new)

    def compare(self, where: str, old: Type, new: Type) -> None:
        """Compare two types, whatever their values are stored in."""
        if old != new:  # a node compares all its types every second
            self._compare(where, *aligned(old, new))

    def _compare(self, where: str, old: Type, new: Type) -> None:
        """Compare the types at the path `where`, and then their parts."""
        # An item is found by the text of its key, which even a field with a default would change.
        if where.endswith(KEYS):
            if new.keys() < old.keys() and all(map(_is_member, old)):
                self._doubt_members(retyped(where, old, new))
            else:
                self.losses += _changes_to_keys(where, old, new)
            return

        # Every stored alternative must still be declared, or else one that takes its values.
        old, new = _unwrapped(old), _unwrapped(new)
        old = in_terms_of(old, new)
        added = [name for name in new if name not in old]
        gone = [name for name in old if name not in new]
        self._compare_alternatives(retyped(where, old, new), gone, added, new)

        for name in filter(new.__contains__, old):
            if name.startswith("record"):
                self._compare_record(where, old[name], new[name])
            # The parts themselves differ, as when a tuple has another length.
            elif old[name].keys() != new[name].keys():
                self.losses += differences(where, {name: old[name]}, new)
            else:
                self._compare_container(where, old[name], new[name], is_set=name == "set")

    def _compare_alternatives(
        self, loss: Loss, gone: list[str], added: list[str], new: Type
    ) -> None:
        """Note `loss` as a loss or a doubt, if the `added` alternatives do not make up for it."""
        # Whole Decimals are stored as ints, which the earlier release can read.
        is_fraction = self._has_whole_decimals and (gone, added) == (["int"], ["Decimal"])
        if "int" in gone and new.keys() & {"float", "Decimal"}:
            gone.remove("int")
            if "float" in new:
                problem = f"{loss.path} is declared as float, which would round a stored int"
                self.doubts.append(Loss(Cause.ROUNDED, loss.path, problem, "declare it as Decimal"))
        if "str" in gone and added and all(map(_is_text, added)):
            gone.remove("str")
            self._doubt_members(loss)
        elif gone and all(map(_is_text, gone)) and added == ["str"]:
            gone.clear()
            self.widened[loss.path] = "can be any str"
        elif gone and all(map(_is_member, [*gone, *new.keys() - {"None"}])):
            gone.clear()
            self._doubt_members(loss)
        elif added and not gone:
            self.widened[loss.path] = f"can be {'a fraction' if is_fraction else ' | '.join(added)}"
        if gone:
            is_only = len(gone) == len(added) == 1
            advice = renamed_class_advice(gone[0], added[0] if added else "", is_only)
            self.losses.append(loss._replace(advice=advice))

    def _doubt_members(self, loss: Loss) -> None:
        advice = "give the enum a member for each stored value"
        self.doubts.append(loss._replace(cause=Cause.NO_MEMBER, advice=advice))

    def _compare_container(self, where: str, old: Type, new: Type, is_set: bool) -> None:
        removed_before = len(self.removed)
        for part, inner in old.items():
            self._compare(where + part, inner, new[part])

        # If a set's elements lose a field, two could become equal, and the set would lose one.
        if is_set:
            for path in [*self.removed][removed_before:]:
                problem = f"{path} is no longer declared, but tells elements apart"
                self.losses.append(Loss(Cause.REINTERPRETED, path, problem))

    def _compare_record(self, where: str, old: Type, new: Type) -> None:
        """Compare the fields of a record: first the stored ones, and then those that are new."""
        stored = _by_name(old)
        declared = _by_name(new)
        added = {part: inner for part, inner in declared.items() if part not in stored}
        gone = stored.keys() - declared.keys()
        # A NamedTuple's part includes its position, so a moved field both goes and comes: "[0].x"
        # becomes "[1].x".
        if moved := set(map(last_name, added)) & set(map(last_name, gone)):
            path = f"{where}.{min(moved)}"
            problem = f"{path} is stored at another position"
            # If a field before it was removed, it has no place to go back to.
            advice = "move it back" if moved == set(map(last_name, gone)) else ""
            self.losses.append(Loss(Cause.REINTERPRETED, path, problem, advice))
            return

        heirs = set()
        for part, inner in stored.items():
            # In a NamedTuple, this is like "[2]", and only the field at that position can be an
            # heir. Elsewhere it is "", which admits all new fields.
            position = part.partition(".")[0]
            others = {other: added[other] for other in added if other.startswith(position)}
            if part in declared:
                self._compare(where + part, inner, declared[part])
                if part in new and part not in old:  # it has lost its "?"
                    self._doubt_required(where, part, declared[part], sorted(gone))
            elif renamed := self.remove(where, part, inner, others, len(gone)):
                # It stays in `added`, so that other removed fields that it could replace get a loss
                # too. The loop below must not report it as new.
                heirs.add(renamed)
            # A NamedTuple cannot lose a field, even if it has no heir.
            elif position:
                self.losses.append(undeclared(where + part))
            elif part in old:  # without a "?", so the earlier release requires it
                self.required.append(where + part)

        for part, inner in added.items():
            self.added[where + part] = inner
            if part in heirs:
                continue
            self.bring_back(where + part, inner)
            self._check_position(where, part)
            if part in new:  # without a "?", so it has no default
                self.losses.append(lacks_default(where + part, inner))

    def _doubt_required(self, where: str, part: str, new: Type, gone: list[str]) -> None:
        """Note the doubts about a field that no longer has a default. `gone` has those removed.

        That is the last step of "add, fill, drop", which must not meet data that were not filled.
        """
        path = where + part
        self.doubts.append(Loss(Cause.REQUIRED, path, f"{path} has no default any more"))
        if "None" not in new or not part.startswith("."):
            return
        for other in gone:
            problem = f"{where}{other} would be removed, but {path} is still None"
            advice = (
                f"fill it first, or give it its default again if it does not replace {other[1:]}"
            )
            self.doubts.append(Loss(Cause.UNFILLED, path, problem, advice, where + other))

    def _check_position(self, where: str, part: str) -> None:
        """A new field of a NamedTuple would read the data that a rolled-back one has left there."""
        position = part.partition(".")[0]
        for path in self._left_behind if position else ():
            if path.rpartition(".")[0] == where + position and path != where + part:
                problem = f"{where}{part} would read the data of the removed {path}"
                advice = "declare that field again, and put the new one after it"
                self.losses.append(Loss(Cause.REINTERPRETED, where + part, problem, advice))

    def remove(
        self, where: str, part: str, old: Type, added: Mapping[str, Type], removed_count: int
    ) -> str:
        """Note that the stored field `part` is not declared, and add a loss if it may be renamed.

        `added` has the new fields beside it, and `removed_count` counts the fields that are gone
        there, including this one. Returns the new field that the loss has dealt with, so that the
        caller does not also report it as new, or "".
        """
        path = where + part
        self.removed[path] = old
        # `drops` says that the data are unwanted, so we need not ask about a rename.
        heirs = [] if path in self._dropped else self._heirs(where, old, added)
        if not heirs:
            return ""

        brand_new = [heir for heir in heirs if where + heir not in self._left_behind]
        heir = (brand_new or heirs)[0]
        self.losses.append(
            self._advice.possible_rename(
                path,
                where + heir,
                added[heir],
                is_ambiguous=removed_count > 1 or len(heirs) > 1,
            )
        )
        # An heir that comes back after a removal must still be checked against its old data.
        return heir if brand_new else ""

    def _heirs(self, where: str, old: Type, added: Mapping[str, Type]) -> list[str]:
        """The new fields that could hold data of the type `old`, unless `Stored` calls them new."""
        unstated = (other for other in added if not is_stated_new(where + other, self._stated))
        return [other for other in unstated if _could_hold(old, added[other])]

    def bring_back(self, path: str, new: Type) -> None:
        """Check a new field against the data that a removed one has left under its name."""
        if path not in self._left_behind:
            return
        trial = Evolution(self._left_behind, self._stated, self._dropped)
        trial.compare_field(path, self._left_behind[path], new)
        self.removed |= trial.removed
        self.doubts += trial.doubts
        if trial.losses:
            self.losses.append(self._advice.name_is_taken(path, new, trial.losses[0].cause))


def _could_hold(old: Type, new: Type) -> bool:
    """Whether a field of type `new` could be a renamed `old`.

    For two tables, it is enough that their keys have the same type. The result only makes us
    ask. Once the program declares the rename, `compare_field` checks the values too.
    """
    if TABLE in old and _keys(old) == _keys(new):
        return True
    trial = Evolution()
    trial.compare_field("", old, new)
    # Removed fields count here. Otherwise a record whose fields all have defaults could pass
    # for one with which it shares no field.
    return not (trial.losses or trial.removed)


def key_losses(field: str, old: Type, new: Type) -> list[Loss]:
    """Why a table of the type `new` would misread the keys of `old`, whatever its values are."""
    evolution = Evolution()
    old_keys = {TABLE: {**old[TABLE], "[]": {}}}
    new_keys = {TABLE: {**new[TABLE], "[]": {}}}
    evolution.compare_field(field, old_keys, new_keys)
    return evolution.losses + evolution.doubts


def _changes_to_keys(where: str, old: Type, new: Type) -> list[Loss]:
    """Return the losses of a keys' type. Unlike a value, a key cannot gain a field."""
    losses = list(differences(where, old, new, _may_widen_keys(where, old, new)))
    if losses:
        return losses
    added = sorted(record_fields(where, new) - record_fields(where, old))
    return [
        Loss(Cause.RESHAPED, path, f"{path} is new, but keys are stored without it")
        for path in added
    ]


def _may_widen_keys(where: str, old: Type, new: Type) -> bool:
    """Whether the keys' type may gain alternatives without changing what a stored key means.

    A table stores keys as text. If `str` became `str | None`, the key "null" would turn into None.
    """
    old, new = _unwrapped(old), _unwrapped(new)
    added = new.keys() - old.keys()
    # A "." or "[" in the path means a dict inside a value. Its keys are stored with their types.
    if not added or re.search(r"[.[]", where.removesuffix(KEYS)):
        return True
    if "str" in added:
        # With `str`, the key 7 would come back as "7". So we allow it only if the old keys were
        # None or the strings of a `Literal` or an enum.
        return all(_is_text(name) or name == "None" for name in old)
    # Any stored string might parse as the new alternative, and a Decimal's "7" as an int.
    return not ({"str", "Any"} & old.keys() or ("Decimal" in old and "int" in added))


def _is_text(alternative: str) -> bool:
    """Whether an alternative is one string of a `Literal` or an enum. Those are quoted."""
    return alternative.startswith(("'", '"'))


def _is_member(alternative: str) -> bool:
    """Whether an alternative is one string or integer of a `Literal` or an enum."""
    return _is_text(alternative) or alternative.lstrip("-").isdigit()


def _keys(field: Type) -> Type | None:
    return field[TABLE][KEYS] if TABLE in field else None


def _values(field: Type) -> Type:
    return field[TABLE]["[]"] if TABLE in field else field


def _unwrapped(described: Type) -> Type:
    return {name.removeprefix(WRAPPED): parts for name, parts in described.items()}


def _by_name(parts: Type) -> dict[str, Type]:
    return {part.removesuffix(OPTIONAL): inner for part, inner in parts.items()}
