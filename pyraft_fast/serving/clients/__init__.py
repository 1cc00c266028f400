"""Clients: ports, connections, the gate, transactions, subscriptions and permissions."""
