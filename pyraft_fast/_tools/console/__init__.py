"""The commands for trying out and looking at a cluster: `dev`, `status` and `state`."""
