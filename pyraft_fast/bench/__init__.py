"""`pyraft-fast bench`: measure our nodes and other servers on this machine, and chart the results.

Everything is driven from outside. Servers are started as programs, loaded over their own protocols,
and observed through /proc and INFO. No node internals are imported, so no figure depends on them.

- `model`: points (what to measure), figures (the results), medians and ratios
- `works`: the commands that can be measured
- `peers`, `foreign`: how to start, find and stop each kind of server
- `generator`, `replies`, `load`: open-loop and closed-loop load, ours or redis-benchmark's
- `measure`: CPU time, wake-ups, memory and fsyncs of processes
- `suites`: which points are measured on which servers
- `scenes`: measurements other than rates
- `targets`: the project's performance goals
- `report`, `draw`, `run`: text and JSON, HTML, and the command line
"""
