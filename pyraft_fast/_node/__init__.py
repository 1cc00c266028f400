"""The parts of `RaftNode`."""
