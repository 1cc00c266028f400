"""The modules whose commands work on keys. Scripts may call these commands."""

from typing import Final

from pyraft_fast._commands.data import (
    bits,
    dump,
    expiry,
    geo,
    hash_fields,
    hashes,
    hyperloglog,
    keys,
    lists,
    pops,
    sets,
    sort,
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
    strings, bits, keys, dump, expiry, hashes, lists, sets, zsets, zrange, zcombine, pops,
    tree, subsequence, sort, hyperloglog, geo, streams, stream_groups,
    stream_reads, stream_info, hash_fields,
)  # fmt: skip
