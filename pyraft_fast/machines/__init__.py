"""Typed state machines: classes whose fields are replicated, and whose methods are commands.

Programs import `Machine` and the rest from `pyraft_fast`. This package has their internals.

    class Orders(Machine):
        orders: dict[str, Order]

        @write
        def ship(self, id: str) -> None:
            self.orders[id].state = "shipped"

The method looks like plain Python, but the state is stored encoded, item by item. A command works
on decoded copies. The leader runs a write, and encodes the copies again to find those that have
changed. The log carries these changes, so the other nodes store them without running the method. A
write that raises changes nothing. Reads run on the node that was asked.

Each folder imports only those above it:

    _values      checks, encodes and decodes the values of a type
    _state       the transaction of a running command, and the dicts and fields that it sees
    _indexes     sorted indexes over those dicts
    _classes     `Machine`, timers, and the inspection of a program's classes
    _execution   runs commands, and stores their changes
    _feed        a buffer of recent changes, for readers that follow a machine
    _versions    stored schemas, rolling upgrades of the program, and migrations

The modules beside them connect machines to a node:

    _machines      registers the classes, and has `_instance` create their objects
    _command       puts a method into the handler table, with `_preparation`, `_runners` and
                   `_waiting`
    _refusal       the mistakes in a class for which a node does not start
    _reading       runs other functions like reads, for the next four modules
    _changes       `node.changes` and `node.until`
    _preview       the state as the status page shows it
    _state_report  the state as RAFT.STATE shows it
    _repair_preview  the changes that an operator's repair would make

The glossary in ARCHITECTURE.md defines table and record. These words recur too:

- An *item* is one key of a table with its value.
- A *shape* lists the fields and commands of a machine's class.
- A *view* is the object through which a command uses one store. A *watcher*, such as an index,
  hears of each change to a store. An *overlay* is a store with the changes that are in flight.
- An *unknown field* is one that a stored record has and its class lacks, because another release
  has written it.
- A *form* is a `ValueType`, which encodes and decodes the values of one annotation.
- A `Release` is one version of a machine's class as a node runs it. During a *rollout*, or rolling
  upgrade, a node has several, which form the machine's *lineage*. The one that matches the stored
  state is *active*, or *in charge*. A *migration* converts the state to the next version.
- The *catalog* is a replicated store with an *entry* for each machine: its version, its stored
  types, and the progress of its migration.
- A *store* is a keyspace like a Redis database. Each table has one, and a machine's other fields,
  its *single values*, share one. An item's *name* is the text of its key.
- A call's *words* are the command's name and its arguments. Python callers *pin* the name to a
  version, as in `orders.add@2`, so that a version with another meaning refuses the call.
- A *plain handler* is a program's function in the node's table of commands, outside any machine.
- A *timer* is a stored call of a write, which runs at a set time.
- *Old logs* were written by early releases of pyraft-fast, in which every node ran each write.
- A *generated default* comes from a factory such as `uuid4`. Each decoding would make up another
  value, so it must be stored before anybody sees it.

All of this runs in the serving process, one command at a time, except that callers encode their own
arguments and decode their answers.

Nodes with different releases of pyraft-fast must store the same bytes, so some behaviour depends on
the cluster's agreement *level*: a replicated number for the formats and rules that all members have
agreed to use. The code here compares no levels. It asks its `MachineRules` (`_state.rules`), which
are chosen when the level changes. Only `_machines` imports `_legacy`, which has the rules of
earlier levels.
"""
