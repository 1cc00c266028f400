"""The base class of machines, and the inspection of a program's subclasses.

A program declares replicated state and commands as an ordinary class:

    class Shop(Machine):
        orders: dict[str, Order]    # a table: each item is stored by itself
        sold: int = 0               # a single value
        timers: Timers

        @write
        def buy(self, id: str, order: Order) -> None: ...

The modules, in the order in which to read them:

    machine, converts    the base class and the decorators, which record what the program says
    shape, method        the description of a class and of each command. It is put together by:
      state_fields         how each field is stored
      commands             the parameters and the answer of each command
      compatibility        the versions whose callers a command serves
      field_migrations     the converters
      type_hints           reads the annotations for those
      mistakes             finds code that would lose data
    timers               writes that a machine schedules for later. They are implemented by:
      timer_table          stores and runs them
      timer_calls          their arguments
      timer_reports        lists and counts for operators
    other_machines       calls from one machine to another
      savepoints           undoes such a call

A class is inspected once in each process, by the first thread that uses it. A mistake in it should
raise ConfigError then, and not in some later command. Timers and savepoints work inside a running
command, in its thread.

A machine's instance holds no state. Its attributes are views of the node's store (`_state`).

During a rolling upgrade, the `earlier` class runs the commands until a migration has converted the
state (`_versions`). `since=1` promises that a command has meant the same from version 1 on, so that
calls may cross those versions. A class that states no version counts as version 1.
"""
