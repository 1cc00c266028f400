"""Finds the source that a write handler depends on. Start with `dependencies`."""
