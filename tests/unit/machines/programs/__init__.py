"""Generated programs, which run on a machine and on plain Python objects.

A program is text: the source of a machine, and a list of steps. `drawing` makes one from a seed,
`player` runs it both ways, and `shrinking` shortens one that fails.
"""
