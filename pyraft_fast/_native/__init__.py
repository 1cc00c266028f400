"""The binaries and type stubs of the Cython extensions. Their sources are in `ext/`."""
