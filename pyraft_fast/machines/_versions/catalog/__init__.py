"""The replicated entry that says which version and types each machine's state has.

catalog    the entry, and the store that holds all entries
history    the part of an entry that says what has happened to the machine
problems   the kinds of problems that an entry can report
"""
