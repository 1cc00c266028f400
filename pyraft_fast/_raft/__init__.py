"""The rules of Raft. They take messages and ticks, return effects, and do no I/O."""
