"""`pyraft-fast replay`: runs a node's log through a program's handlers again.

- `history`: reads a node's snapshots and log
- `program`: runs a program in a child process, up to the start of its node
- `player`: replays the log in that process instead of starting the node
- `touched_keys`: tracks the keys that a command touches, in all databases
- `tracer`: records the effect of each command
- `states`: finds the keys in which two states differ
- `comparison`: chooses the runs to compare and collects the differences
- `differences`, `report`, `command`: format values and the report, and parse the command line
"""
