apiVersion: v2
name: pyraft-fast
description: A Raft cluster that speaks the Redis protocol, with failover and backups
version: 0.1.0
