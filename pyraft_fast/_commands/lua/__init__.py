"""Lua 5.1 for scripts: the interpreter, what scripts see in it, and how values go in and out."""
