"""Definitions that every part of a node shares: limits, thresholds, errors and msgpack.

A limit is a size beyond which we refuse something. A threshold is a size beyond which we get the
same result in another way.
"""
