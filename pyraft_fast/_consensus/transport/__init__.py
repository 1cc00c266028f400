"""Connections between nodes, and what travels over them."""
