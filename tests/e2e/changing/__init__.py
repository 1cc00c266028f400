"""Releases of a user's program, as in docs/changing.md."""
