"""Migrations as they run below level 5, where every node calls the converters and `migrate`."""
