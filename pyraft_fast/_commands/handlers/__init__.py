"""Support for a program's handlers: their signatures, their databases and `node.call`."""
