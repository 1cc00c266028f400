"""Ordered indexes over a machine's dicts."""
