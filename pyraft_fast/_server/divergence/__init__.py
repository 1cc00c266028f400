"""Digests of the data, and what a node does when its own differ from the majority's."""
