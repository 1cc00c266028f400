"""What files say about a node's settings: a configuration like redis.conf, and its own data."""
