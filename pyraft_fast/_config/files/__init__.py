"""Configuration files in the syntax of redis.conf."""
