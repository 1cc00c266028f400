"""Gives a node whose data differ, or that cannot apply the log, another node's data."""
