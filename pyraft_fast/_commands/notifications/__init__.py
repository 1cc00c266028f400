"""Channels, keyspace events and cache invalidation for the clients of this node."""
