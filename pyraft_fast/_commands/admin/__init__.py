"""Commands about the node and the cluster: INFO, CONFIG, CLUSTER, RAFT and the like."""
