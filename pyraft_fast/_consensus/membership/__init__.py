"""Joining a cluster, changing its members and keeping track of them."""
