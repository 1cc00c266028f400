"""The consensus process: the I/O around the rules in `_raft`."""
