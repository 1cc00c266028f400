"""Computes a fingerprint of the source code that a write handler depends on.

Every node runs the write handlers of the user's program, so all must have the same code for them
(`_server.upgrades`). A checksum of the function alone would miss an edit to a helper. A checksum of
the whole program would refuse every handler during every deployment. So we read the program's
syntax trees, and collect the source that can affect one handler. We say that this source *counts*:

    RATES = {"eu": 20}               # counts, because `price` names it
    RATES["us"] = 7                  # counts, because it changes that object
    GREETING = "hello"               # does not count

    def price(node, words):          # the handler
        node.data["tax"] = RATES[words[1]]

Where names do not tell what a handler uses, as with `getattr(plan, name)`, all source counts that
it might use. That is a *guess*, and the user gets a warning that names it.

    handlers.py       the entry points, `source_of` and `uses_heapq`: from a callable to its trees
    dependencies.py   the rules for what counts, and the search that applies them
    changes.py        recognizes statements that change an object in place
    names.py          follows a name to its definitions and its uses, across modules
    modules.py        reads and indexes the source of one module
    libraries.py      tells the files of libraries from the program's
    spelling.py       turns a syntax tree into the words that are checksummed
    lazy_imports.py   uses the same search to load the lazy imports that commands need

A second, narrower search finds the code that surely runs, so that a program can be refused for it:

    calls.py              follows the calls from any function
    fields.py             finds the default factories that a call of a dataclass runs
    aliases.py            says which lasting objects, such as the data, an expression stands for
    flow.py               says whether a value in that code can reach the data or the answer
    leftovers.py          finds the values that a handler takes over from earlier calls
    exact_types.py        finds tests such as `type(value) is list`, which a stored list fails
    unbound_methods.py    finds changes such as `list.append(jobs, 1)`, which cannot be undone
    determinism.py        the mistakes of write handlers, such as `time.time()`
    machine_flow.py       the same question for a machine, whose data are its fields
    lasting.py            traces an expression back to an object that outlasts the command
    counters.py           finds the draws from a counter, such as `next(IDS)`
    caller_state.py       finds the reads of context variables and of a thread's values
    machine_mistakes.py   the mistakes of machines, such as ids from a global counter
    indexed_properties.py the mistakes of a property that an index sorts by
    overrules.py          reads the comment `# raft: allow`, which overrules this search

In this package, a variable called `node` is a node of a syntax tree, and a `Place` is such a node
with its module. Only names such as `is_node`, `makes_node` and `node_members` mean a `RaftNode`. A
*binding* gives a variable its value, and a *use* is an expression that refers to it.

The serving loop's thread calls this when a handler table changes. Three rules must hold:

- The search imports and runs none of the program's code.
- The same source has the same fingerprint on every node and every version of Python.
- Logs and snapshots hold fingerprints, so any change to what counts needs a new fingerprint.

The search can miss things. `_server.digests` still notices if a handler's results then differ.

A *library* is any module outside the program, such as an installed package. Its source never
counts.
"""
