"""The replicated state: the store, its databases and their form in snapshots."""
