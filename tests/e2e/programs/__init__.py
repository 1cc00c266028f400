"""Nodes inside programs, with machines, handlers and tasks."""
