"""Crashes, partitions and damaged files, as in docs/guarantees.md and docs/troubleshooting.md."""
