"""How the extensions are built. ext/modules.txt says which ones there are."""
