"""What the status page shows of users' data: keys, the start of their values, and slow commands.

Everything here runs in the serving thread, changes no data, and takes a bounded time. Each result
is made for one user, and names no key that this user may not read.
"""
