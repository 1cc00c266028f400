"""The cluster secret, certificates and TLS."""
