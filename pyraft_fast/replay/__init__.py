"""`pyraft-fast replay`: runs a node's log through a program's handlers again.

- `past`: reads a node's snapshots and log
- `program`: runs a program in a child process, up to the start of its node
- `player`: replays the log in that process instead of starting the node
- `touching`: tracks the keys that a command touches, in all databases
- `watching`: records the effect of each command
- `states`: finds the keys in which two states differ
- `judging`: chooses the runs to compare and collects the differences
- `showing`, `report`, `command`: format values and the report, and parse the command line
"""
