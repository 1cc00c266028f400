"""What commands report to subscribers and caches. `_store` has the channels and observers."""
