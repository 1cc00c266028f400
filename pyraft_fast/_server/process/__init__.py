"""The state of the serving process: start, status, signals, stop and the consensus child."""
