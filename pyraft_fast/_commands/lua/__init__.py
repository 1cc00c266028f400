"""Scripts and functions: their commands, the Lua 5.1 interpreter, and its sandbox.

The problem
-----------
Redis runs a script once, and replicates its effects. Here the log has the script's command, which
every node runs, and runs again when it replays its log. All these runs must change the same data.
That includes a script that never ends: a timeout or SCRIPT KILL would stop each node at another
point, with other writes done.

The rules
---------
1. A script that may write sees nothing that differs between nodes. Time and random numbers come
   from the log, and each run starts from the same image of the heap (`engine`). Commands that would
   show a node's own state are replaced or refused (`script_run`, `repeatable`).
2. Work is counted in *steps*, never in time. Lua's instructions are steps, and commands have prices
   (`_commands.data.costs`). So every node stops a script at the same instruction.
3. A script that fails keeps its writes, as in Redis. One that we stop is undone by the journal.
4. Whatever changes a script's steps or its use of memory needs a new level. Otherwise a script near
   its limit could finish on one node, and be stopped on another.

Long work or an endless loop
----------------------------
By default, a script has a base of 100 million steps, which is about a second. Each element that it
finds adds 1,000 (`budget`).

    the script                      finds               may take        and so
    removes jobs, 400 steps each    a million jobs      1,100 million   ends after 400 million
    calls RPUSH for ever            no list             100 million     is stopped
    reads each bit of a bitmap      800,000 bits        900 million     ends

The way of a script
-------------------
    scripts, functions      EVAL or FCALL finds the source, and picks the classes for the level
    engine                  runs it in the sandbox (sandbox.lua and `ext/lua/`)
    script_run, caller      each `redis.call` passes the gate, runs, and is charged its price
    budgeted_run            raises the limits by what `budget` and `sizes` make of the data
"""
