"""Adapters for the operating system and the interpreter, which know nothing of Raft or Redis.

Calls that only Linux has, forking, and the differences between versions of Python are kept here,
so that a port to another platform has one place to look.
"""
