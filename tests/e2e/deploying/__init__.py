"""Containers, Kubernetes and servers, as in docs/deploy.md."""
