"""The store's behaviour, and its checks on handlers, at old levels."""
