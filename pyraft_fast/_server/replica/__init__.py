"""This node's copy of the data: proposing writes, applying the log and confirming reads."""
