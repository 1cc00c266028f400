"""Tests of the clients for programs that are not nodes."""
