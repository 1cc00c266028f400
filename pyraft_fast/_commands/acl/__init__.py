"""Users and what they may do, by the rules of Redis 7 (https://redis.io/commands/acl-setuser/)."""
