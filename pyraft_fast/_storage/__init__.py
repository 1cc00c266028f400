"""The files of a node: their names, log segments and snapshots, and how they are read back.

This package defines the formats and decides which bytes can be trusted. It knows nothing about
peers, clients or handlers. It starts no threads and never logs; it returns results or raises.
"""
