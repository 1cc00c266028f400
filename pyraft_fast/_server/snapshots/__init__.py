"""Saving snapshots and handing them out as backups."""
