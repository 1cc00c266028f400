"""Backups, archives, restores and purges, as in docs/backup.md."""
