"""Redis' clients and our own, as in docs/calls.md and docs/from-redis.md."""
