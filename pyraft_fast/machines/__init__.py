"""The internals of typed machines. Programs import `Machine` and the rest from `pyraft_fast`."""
