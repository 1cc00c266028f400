"""`--http`: a node's status page, metrics and probes."""
