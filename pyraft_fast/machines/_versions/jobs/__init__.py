"""The leader's jobs, which propose the log entries that record a class or migrate a machine.

    driver            chooses a machine's next job, and runs it between commands
    local             runs that driver without a cluster, for tests and tools

The jobs:

    recording         records a class that all nodes share
    completion_jobs   store missing defaults, and delete dropped fields
    migration_job     takes a machine to its next version
    renewal           moves a state from the types of release 0.11 to the declared ones

Their helpers:

    job_context       access to the log, the other nodes and the disk
    forked            runs a function in a child process
    rendezvous        makes the machines of one release switch together
    frozen_leases     keeps leases from ending while a large `migrate` runs
"""
