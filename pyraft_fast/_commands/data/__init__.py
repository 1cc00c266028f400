"""Redis' commands on data, one module for each data type.

The replies are Redis' own. These things differ from what a reader of Redis' source would expect:

- The log has the command, and not its effect. Redis replicates SPOP as an SREM of the member that
  it took, but here every node runs SPOP and must take the same one. So a write takes its time from
  the store and its random numbers from `context.random`, and never depends on the order of a Python
  set. Even arithmetic is our own where C's differs between machines (`longdouble`, `_geo`).
- A read runs on one node, so it must change nothing. It hides an expired key, and leaves its
  removal to the log. But a write script or handler may call a read, and then every node runs it.
- Old behaviour stays next to its fix, as in `if store.level >= rules.NEWER_ERRORS`, because nodes
  of two releases apply the same log (`state.rules`). Even an error's text counts, since a script
  can store it.
- Not every value came from a command. A handler may have stored an int, a plain list or a dict with
  records in it, and may still hold that object while a command runs (`lists`, `sums`).
- One type has several forms in memory, such as packed bytes or a Python container. The form must
  never change a command's result. `state.store` says which lookup returns which.
"""
