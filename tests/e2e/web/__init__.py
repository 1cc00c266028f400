"""Nodes in web servers, as in docs/web.md."""
