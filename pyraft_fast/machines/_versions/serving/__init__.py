"""The work that every node does, so that commands and log entries meet the right class.

Choosing the class:

    lineage          the classes of one machine, and which of them is in charge
    view_setup       tells that class's views how to treat what other classes have stored
    conversion       converts a table's items while commands go on using them

Running calls:

    admission        checks that a call means the same to its caller as to the class
    outlines         tells which of two releases should run a write
    call_types       lets the leader notice the calls of another release
    timer_reads      reads the timers of all machines

Changing what is stored:

    steps            applies the log entries that change a catalog entry
    stores           exchanges the contents of stores for those steps
    completion       adds the defaults that stored values lack
    default_writer   stores the defaults for which reads are waiting
"""
