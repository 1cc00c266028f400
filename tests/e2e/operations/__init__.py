"""Starting, stopping, upgrading and watching nodes, as in docs/operations.md."""
