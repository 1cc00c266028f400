"""The built-in commands, the support for a user's own commands, and the state that they work on.

A command is a list of *words*, such as `["set", "k", "v"]`. Its *handler* is the function that runs
it. Its *spec* describes it: its syntax, which words are keys, and whether it writes. The *gate*
decides whether it may run now, must wait, or is refused. `_server` then runs a read on one node. It
puts a write into the Raft log, and every node *applies* that entry to its own copy of the data.

    describing commands   spec, syntax, table, words, raft_spellings
    before they run       gate, growth, noop, reply_size
    while they run        blocking, running_loop
    their form            targets, envelope, machine_call
    built-in commands     data/, admin/, acl/, lua/, notifications/
    the data              state/, types/
    the user's code       handlers/, versions, upgrades, fingerprint, reach, sources/
    several groups        groups, effects

The user's code
---------------
- The *program* is the user's Python code, which runs in the node's process.
- A *plain handler* is a function `(node, words)` that the program has registered as a command.
  Every node runs it if it writes. It uses the keys as the dict `node.data`, and runs built-in
  commands with `node.call`. This API comes from pyraft, an older library.
- A *handler table* maps command names to handlers. A node has a main one, and may serve others on
  further ports. pyraft calls the owner of such a table a *worker*.
- A *machine* is a class of the program with replicated fields, and a *call* runs one of its
  methods. Normally only the leader runs a write method, and the log carries the resulting changes.
- A *script* is Lua code, as in Redis.

The log
-------
- A *batch* is the writes that one node has collected from its clients for one log entry. Three
  numbers identify it: the node's *incarnation*, a random id drawn when it created its files; its
  *start*, which grows whenever its consensus process starts; and a counter.
- A logged command's *target* is a number that names its handler table and database. One target is
  for the *system*: the commands that nodes log for their own purposes.
- `RAFT.ONCE` wraps a write with a client's session and a sequence number. The cluster stores the
  answer, so that a retry gets it again and has no second effect.
- The *level* is the cluster's feature version. At level N, all nodes apply entries as release 0.N
  does, even if they are newer. The *agreement* is the replicated record of the level, and of the
  version of each of the program's writes. `_legacy` holds code that only old levels need.
- A *digest* is a hash of a command's changes, by which nodes notice that their data differ. A
  *fingerprint* is a hash of code, by which they notice that their programs differ.
- A sharded cluster has several Raft *groups*, each with its own log and its share of the keys.

Elsewhere
---------
The *serving thread* runs the event loop that answers clients and applies the log. Its *applier*
runs the committed entries, and looks up their handlers in the *dispatch table*. Both are in
`_server`. The modules of `_native` are compiled from the Cython sources in `ext/`. `thresholds`
holds the sizes at which code changes its strategy, so that tests can lower them.
"""
