"""Redis' own format of values, in its files and in what DUMP gives, to plain data and back.

`reader` has bytes, lengths and texts, `packed` the forms of short collections in one text, `values`
and `streams` the types, `writing` the way back. `payload` is what DUMP and RESTORE carry, `files`
a whole file.

A value is its type, as TYPE names it, and plain data: a text, a list of texts, a dict, for a sorted
set a list of members and scores in turn, for a stream what `worker.data.stream_codes` makes of it.
Texts are str, as all words are here.

Source: https://rdb.fnordig.de/file_format.html and the files of redis-server.
"""
