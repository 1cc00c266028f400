"""The built-in commands, and the support for a user's own commands.

Each command has a handler, which runs it, and a *spec*, which describes it: its syntax, which words
are keys, and whether it writes. The gate decides whether it may run now, must wait, or is refused.
`_server` then runs a read on one node. It puts a write into the Raft log, and every node applies
that entry to its own copy of the data.

    describing commands   spec, definitions, declarations, syntax, table, raft_spellings
    parts of a spec       documentation, admission, pacing, script_charges; others are in the
                          modules of their subjects
    before they run       gate, growth, noop, reply_size
    while they run        variants, blocking, running_loop
    their form            envelope, machine_call
    built-in commands     data/, admin/, acl/, lua/, notifications/
    the data              data_view; the rest is in `_store`
    the user's code       handlers/, versions, upgrades, fingerprint, reach, sources/
    several groups        groups, effects

A plain handler is a function `(node, words)`. It uses the keys as the dict `node.data`, and runs
built-in commands with `node.call`. This API comes from pyraft, an older library. A node has a main
table of handlers, and may serve others on further ports. pyraft calls the owner of such a table a
*worker*.

At level N, all nodes apply entries as release 0.N does, even if they are newer. `_legacy` holds
code that only old levels need.

The modules of `_native` are compiled from the Cython sources in `ext/`. `thresholds` holds the
sizes at which code changes its strategy, so that tests can lower them.
"""
