"""Enforces `maxmemory`, and removes expired keys."""
