"""Clients: ports, connections, the read_queue, transactions, subscriptions and permissions."""
