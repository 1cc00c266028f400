"""One client's connection: its state, and its answers, which leave in the order of the commands.

`connection` holds the output. `connection_state` names the reasons for which a connection waits,
and `parked` is the future of a command that may wait indefinitely. `reply_budget` bounds the
replies that one client's writes in flight will produce.
"""
