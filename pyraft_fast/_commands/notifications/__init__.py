"""Reports changes to subscribers and caches. `_store` has the channels and observers."""
