"""`--http`: the page, the metrics, the probes."""
