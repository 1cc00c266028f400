"""Takes a node's settings from files: a configuration like redis.conf, and its own data.

People who move from Redis bring their redis.conf, in which each line is a *directive* such as
`maxmemory 2gb`. That file should work as it is, although many of its lines mean nothing here.

    directives.py   turns directives into values for `Settings`, and checks the result
    environment.py  does the same for environment variables
    described.py    tells the tools which node those variables describe
    redis_only.py   lists the directives that we lack, and says which are safe to ignore
    identity.py     finds the id of the node whose data are in a folder

The command line calls these once, before the node starts. They guard against two accidents: a
node that is less protected than its file asks for, and a node that starts empty while its data lie
nearby. Each leads to a ConfigError or a warning.

This is a package of its own because it imports `_commands` and `_storage`, which the rest of
`_config` must not.
"""
