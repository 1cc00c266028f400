"""Provides the fixture, whether or not pytest has found the installed plugin."""

from pyraft_fast.testing.plugin import cluster as cluster
