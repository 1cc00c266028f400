"""This node's role in its cluster, the cluster's time, and whether clients are served."""
