"""Scripts and functions: their commands, the Lua 5.1 interpreter, and its sandbox."""
