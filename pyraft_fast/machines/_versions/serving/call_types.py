"""Sums up the types on which a write depends, so that the leader notices another release's calls.

A caller's release may have added a field that the leader's class lacks, and both may have the same
version. So each write has a checksum, and a batch of calls that a node sends to the leader carries
the sum for its calls. If the leader's own classes give another sum, the module `outlines` decides
whether the leader or the sender runs the calls. It prefers the one that knows the added fields.

Nodes with different releases of pyraft-fast compare these numbers, so the formula must not change.
"""

from typing import Any

from pyraft_fast.machines._classes.method import Method
from pyraft_fast.machines._versions.catalog import catalog
from pyraft_fast.machines._versions.releases.release import Release
from pyraft_fast.machines._versions.schemas.labels import positions_in
from pyraft_fast.machines._versions.schemas.schema import describe
from pyraft_fast.machines._versions.serving.lineage import Lineage


def write_checksum(lineage: Lineage, command: str) -> int:
    """Return a checksum of a write's types, in all classes of this node that have it."""
    types = [
        [version, _types_of(release, release.methods[command])]
        for version, release in lineage.releases.items()
        if command in release.methods
    ]
    return 1 + catalog.checksum(types)  # never 0, so that every call changes its batch's sum


def _types_of(release: Release, method: Method) -> list[Any]:
    """The types that a node must know to lose no part of a value."""
    forms = (*method.forms, method.answer)
    return [
        release.declared.schema,
        release.declared.labels,
        method.since,
        method.least,  # the number of required arguments
        describe(method.answer.codec),
        [describe(form.codec) for form in method.forms],
        # The rest can change a call's meaning while its types stay the same: renamed fields, the
        # order of parameters, and the order of a union's alternatives.
        *filter(None, [form.traits.stated for form in forms]),
        *_confusable(method),
        *filter(None, map(positions_in, forms)),
    ]


def _confusable(method: Method) -> list[str]:
    """The parameters that could change places without changing the types, as in `pay(by, to)`."""
    types = [describe(parameter.form.codec) for parameter in method.parameters]
    pairs = zip(method.parameters, types, strict=True)
    return [parameter.name for parameter, described in pairs if types.count(described) > 1]
