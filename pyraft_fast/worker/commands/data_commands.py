"""The modules whose commands work on keys. Scripts may call these commands."""

from __future__ import annotations

from typing import Final

from pyraft_fast.worker.commands import (
    bits,
    dumping,
    expiry,
    geo,
    hash_fields,
    hashes,
    hyperloglog,
    keys,
    lists,
    popping,
    sets,
    sorting,
    stream_groups,
    stream_info,
    stream_reads,
    streams,
    strings,
    subsequence,
    tree,
    zcombine,
    zrange,
    zsets,
)

MODULES: Final = (
    strings, bits, keys, dumping, expiry, hashes, lists, sets, zsets, zrange, zcombine, popping,
    tree, subsequence, sorting, hyperloglog, geo, streams, stream_groups,
    stream_reads, stream_info, hash_fields,
)  # fmt: skip
