"""A node's settings, and the ways to give them.

A setting can come from an argument of `RaftNode`, a flag, a file like redis.conf, or CONFIG SET. It
must mean the same in all four, so each is declared once, with the rule that checks its value.

    settings.py    those declarations, and the checks between settings; start reading here
    flags.py       argument parsers that give advice on mistakes
    address.py     addresses, node ids (`nid`) and member lists (`ensemble`)
    passwords.py   passwords in files and environment variables
    templates.py   values that still have their quotes, or a placeholder like ${NAME}
    origins.py     remembers which values a tool has taken from the environment
    syntax.py      splits a file like redis.conf into *directives*, one for each line
    files/         turns directives into settings, and finds a node's id in its folder

A node *advertises* one address, at which clients reach it. Other nodes, its *peers*, use the next
higher port.

Settings are read in the thread that makes the node. CONFIG SET later changes the same object, and
the consensus process gets a copy when it starts.

A bad value raises ConfigError, with a message that says what to do. Messages end up in logs, so
they must not quote text that may hold a password, such as a URL or a stray word.
"""
