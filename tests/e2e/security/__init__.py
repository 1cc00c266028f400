"""Passwords, secrets, certificates and users, as in docs/security.md."""
