"""Only the web workers of release 0.11 need this package, so it can go in 0.13."""
