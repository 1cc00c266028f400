"""Support for a program's handlers: their signatures, their databases and `node.call`.

The problem
-----------
A handler is the user's Python function, and every node runs it if it writes. It can reach the same
data in two ways: as Python objects in `node.data`, and through Redis' commands with `node.call`.
Commands expect text, and may replace or remove the object at a key. A handler has typed values, and
keeps those objects in its variables. This package translates between the two.

    TAKE jobs 2                         a client's words
    take(node, "jobs", 2)               `signatures` and `arguments` have parsed them
        jobs = node.data["jobs"]        the stored list itself, with three jobs
        node.call("lpop", "jobs", 2)    `calls` runs LPOP, and `replies` copies the two jobs
        len(jobs)                       1, because LPOP has changed that same list

With only two jobs in the list, LPOP would remove the key. A later `jobs.append(...)` would change a
list that is no longer stored. `held` turns that silent loss into an error.

The rules
---------
1. A write handler that raises changes nothing. The journal takes back what it and its commands have
   done (`ext/journal/_keyspace_journal.pxi`).
2. `node.call` copies records on the way in and on the way out. Changing an argument or a reply
   afterwards never changes the data.
3. Whatever decides the effect of a write must be agreed between the nodes, like its code. That
   covers its parameters' types and defaults (`signatures`), its database (`databases`), and the
   positions of its keys (`key_layouts`).

`_commands.versions` explains how a handler's code is changed, and docs/handlers.md is the user's
guide.
"""
