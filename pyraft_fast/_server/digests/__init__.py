"""Compares this node's data with those of the other nodes."""
