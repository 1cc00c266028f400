"""Several Raft groups that serve as one Redis Cluster; see docs/sharding.md."""
