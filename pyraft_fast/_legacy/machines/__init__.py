"""Replays machines from a log below level 12.

Below level 5, every node runs every write, so most modules here keep how writes behaved then. From
level 5 on, the log has the results, and only the old ways to encode and convert values are needed.
"""
