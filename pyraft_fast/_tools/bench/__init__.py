"""`pyraft-fast bench`: measure our nodes beside other servers on this host.

Servers are started as programs, loaded over their own protocols, and observed through the kernel
and INFO. No node internals are imported, so no figure depends on them.

- `run`, `report`: the command line, and its output as Markdown, JSON and HTML
- `suites`: what is measured on which servers; `experiments` has all that is not a rate
- `sweep`, `sweep_rows`: the CPU time of every data command
- `session`: starts servers, measures them in turn, and keeps the figures
- `servers`, `processes`: each kind of server, and the processes that it consists of
- `workloads`, `generator`, `protocols`: the requests, and the clients that send them
- `program`, `quota_node`, `syncobj_driver`: programs that are started as servers
"""
