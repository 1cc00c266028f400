"""How the extensions are built. setup.py says which ones there are."""
