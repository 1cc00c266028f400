"""RealWorld's blogging API. README.md says how to run it."""
