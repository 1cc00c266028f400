"""Runs the writes of machines on the leader, before they enter the log."""
