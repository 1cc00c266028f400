"""Versions of typed machines: the state names its version, and only that class may touch it."""
