"""The files of a node: their names, log segments and snapshots, and how they are read back.

The power may fail between any two sectors of a write, and a disk may later return other bytes than
it was given. The first is normal, and the node must start again by itself. After the second, the
node may have lost something that it has acknowledged, and must not carry on as if it had not. This
package defines the formats so that a reader can tell the two apart.

    kind of file   how it is written                      what bad bytes mean
    log segment    appended to, inside a zeroed file      a torn end is cut off; anything else
                                                          stops the node (`segments`)
    snapshot       synced, verified, and then renamed     damage; an older one is used if the log
                                                          reaches back to it (`snapshot`)
    small file     replaced atomically                    it counts as missing (`small_files`)

A node's state is its newest intact snapshot plus the log after it (thesis section 5.1). So a file
is dropped only when whatever replaces it is durable, including its name in the folder. A file in a
newer format is not damaged: it raises `NewerFile`, so that nobody is told to move it away.

Start with `disk`, which says what we assume of a file system, and `names`, which lists the files.
`_consensus.log` draws the log and writes it, and docs/contributing/formats.md has the bytes.

This package knows nothing about peers, clients or handlers. It starts no threads and never logs; it
returns results or raises.
"""
