"""Replays machines from a log below level 5, where every node runs every write."""
