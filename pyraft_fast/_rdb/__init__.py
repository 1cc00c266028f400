"""Converts between plain data and RDB, the format of Redis' files and DUMP payloads.

    reader           bytes, lengths and strings
    packed           small collections stored in one string
    values, streams  decoding each type
    hashes           hashes whose fields have deadlines
    writing          encoding
    payload          the framing of DUMP and RESTORE
    files            whole files

A value is a pair of its type, as TYPE names it, and plain data: a string, a list of strings or a
dict. A sorted set is a list of alternating members and scores. A stream has the form described in
`_store.stream_codes`. Strings are `str`, like all command arguments.

Sources: https://rdb.fnordig.de/file_format.html and files written by redis-server.
"""
