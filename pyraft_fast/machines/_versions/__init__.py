"""Keeps a machine's stored state and the program's classes consistent.

A cluster is upgraded node by node, so for a while its nodes have different classes for one machine.
If one of them means euros and the other cents, only one may touch the state. The *catalog* says
which: it is replicated, and holds each machine's version and stored types.

Most releases keep their version. They only add or remove fields, which both classes can live with
(`evolution`). Once all nodes have the new class, the leader records it in the catalog, stores its
new defaults, and deletes what it drops (`completion`).

One sequence for every migration
--------------------------------
A release with a higher version needs a *migration*, and every migration takes the same four stages:

    check the plan ──► compute the new values ──► switch ──► delete what was dropped
       `plan`           beside the old ones       one log     and move the new values
                           `migration`             entry           into place

The leader drives them, and every node applies its log entries, called *steps*. Only the leader
runs the program's converters and `migrate`, so they may be any Python. Four rules make this safe:

1. `migrate` always runs as a write does on the leader: its changes are captured, and not stored.
   A rehearsal is that same run, with the result thrown away. So it fails if the switch would.
2. Before the switch, nothing changes that the old class can see. New values wait in *spare* stores.
   A migration can therefore fail, lose its leader or be rolled back at any point.
3. No class reads bytes that meant something else when they were stored. If we cannot tell what they
   meant, we refuse the release, and name the line that would tell us.
4. A test cluster, `versions --program` and `open_snapshot` run the same driver (`local`).

Size decides only how the result travels, since a node must not pause for long:

    a small machine      all of it is in the switch's own entry
    large converters     their results go ahead in pages, while the old class serves (`conversion`)
    a large `migrate`    runs in a child process, and its result goes ahead in pages (`export`).
                         It may have read anything, so the machine takes no writes meanwhile

The other modules
-----------------
    describing a class     release, class_chain, description, schema, labels, call_types
    comparing it           compatibility, evolution, strict_comparison, alignment, carry_over
    on every node          registry, lineage, conflicts, view_setup, admission, steps, timer_reads
    the leader's jobs      driver, recording, completion_jobs, migration_job, rendezvous
    computing new values   migration, migrate_write, converters, result_checks, completion
    messages               advice, annotation_advice, renames, problems, status

On a node, this package runs in the serving thread, under the data lock, except in the child
processes above. So the leader's *jobs* are generators, which yield the seconds that they want to
wait, and commands run meanwhile. The leader's *write pipeline*, whose `executor` runs the writes of
machines, also runs the switch. A job's `context` lets it `submit` a step and wait for it, and run
the program's code in a child, or `supervised` by a time limit. The latter returns DECLINED for code
that is suspected of having stalled or crashed a node. A job that raises TryAgain is started over.

The `Registry` holds all machines of a node. It has a `Lineage` for each, with all its classes:

- `entry` is the machine's catalog entry, and `releases` has the program's classes by version.
- `version` is that of the stored state, or 0 if there is none. `active` is the version whose
  commands run: the stored one, or for a machine without state, that of the `newest` class.
- `next` is the class to which a pending migration leads, or None.
- `examine()` sets `conflict`, which says why this program cannot use the state, or is empty.
- `holds(field, schema)` tells whether any data are stored for a field.
- `awaited()` concerns a new machine. Another machine's pending `migrate` may fill it, so it must
  not serve until then. The result is that other machine's name, or "".

A `Release` is one class. In prose, a *release* is one edition of the whole program.

- `view_of(field)` is the view of the store that holds a field.
- `migrated` has the fields that its migration converts, moves or deletes.
- `dropped` has the paths in `drops` that lie inside records, and `shape.drops` the whole fields.
- `with_generated` has the fields whose records have a generated default.

These are the main fields of a `CatalogEntry`, besides `version`, `schema` and `labels`:

- `serial` counts the changes to the entry. A step names the serial for which it was made, and has
  no effect at another. Only the step of `default_writer` names a version instead.
- `complete` lists the fields whose values have all their defaults stored.
- `removed` has the types of the fields that are no longer declared but keep their data, by path.
- `is_frozen` says that the machine refuses writes, because a large `migrate` runs.
- `calls` has the labels of each command's arguments, and `texts` the strings that are plain `str`.
- `withdrawn` has the enum members that a rollback has taken away, though data may still hold them.
- `drops` has the paths that the recorded class wants deleted, and `dropped` those that are done.
- `spare` names the stores whose spare store is being loaded or must be emptied.
- `converting` has the tables whose new values are not all in place after the switch. With
  `is_computed`, those values wait in spare stores. Without it, the migration is from an old log.
- `problem` is the text that says why the migration has failed or waits.

Terms
-----
- The class *in charge* is the one whose version the state has. It is *shared* once all nodes have
  announced it, and *recorded* once the catalog describes it.
- A *table* is a dict of a machine, and has its own store, with a name such as "shop.orders". The
  other fields are *single values*, and share one store. An item's *name* is its key as stored.
- A *step* is a log entry that changes the catalog, or stores defaults or converted values. Its
  *action* is a word like "move".
- A *converter* has a `function`, the `source` field, and that field's `old` type.
- A node's *offers* are the classes that it has announced, each with a fingerprint, or `code`.
- A *rollback* is a return to a class of the same version that has been recorded before. The entry's
  `former` has their checksums. Its types are not checked, so that a bad release can be undone.
- A `Shape` is a parsed class, and `shape.kind` is the class itself. Fields go by their stored
  names, and `shape.attribute` gives their names in the program.
- A `form` is a `ValueType`, which decodes stored values with `fetch` and encodes them with `keep`.
  Its `traits` are facts about the type. Its `codec` can `lower` a value to plain lists and dicts.
- A *path* names a part of the state, as in "orders[].price".
- A `Type` describes a stored type as `{alternative: {part: type}}`. So `list[str] | None` is
  {"list": {"[]": {"str": {}}}, "None": {}}. A record's part is like ".note?", with OPTIONAL ("?")
  if it has a default. A `Schema` has the type of each field.
- *Labels* say what stored data stand for, such as the 2 for the enum member PAID.
- A *loss* is a message that says why a class would lose or misread stored data.
- A *generated default* comes from a factory such as `uuid4`, so nobody may see it until it is
  stored.
- A *first default* is the one that a record's field had when it was added. If one release adds
  `vat = 19` and the next changes that to 7, old items that still lack the field must read 19.
- The *level* is the cluster's agreement on which behaviour of pyraft-fast itself applies. It has
  nothing to do with the versions of a program's machines. Level 9 came with "release 0.9" of
  pyraft-fast, and so on. *Old logs* are from below level 5, where every node ran each migration.
- `rules` has a flag for each behaviour that depends on the level. `computes_writes` is False only
  in old logs, and `writer_of(form)` gives the encoding that all nodes can read.
- A class has a `current` description, and a *legacy* one, which is how release 0.8 sees it. A
  release's `description`, `schema` and `labels` are of the same sort as the catalog entry's.
- A *timer* is a stored call of a write, which runs at a set time. Timers are kept in tables.
- A *ready-made* machine is one that pyraft-fast ships, such as `Locks`.
- The *feed* reports changes to programs that follow a machine with `node.changes`.

The program's declarations
--------------------------
- `earlier=[V1]` names the machine's older classes, which serve until the switch.
- `@converts("orders")` marks a converter, which turns each old value of that field into a new one.
  The method `migrate` runs once after the converters, and may change any field.
- `drops=[...]` names fields whose data are to be deleted. A field that is only *removed* from its
  class keeps its data. In a record, they stay as an *unknown field*, which writes preserve.
- `Stored(name="title")` gives a field's stored name, and so declares a rename. With the field's own
  name, it declares that the field is new. `stated` maps such names to their attributes.
- `since=1` promises that a command has meant the same since version 1, so it `serves` callers of
  that version.

Objects from other packages
---------------------------
- `databases.enter(name)` returns a store, whose `number` is that name. The store MACHINES is the
  catalog. `databases.change(name, MIGRATE, function)` calls the function with a store, and adds its
  changes to the digests that nodes compare.
- `machine._work` is the node's transaction, and `machine._fields` the view of the single values.
  These include the hidden field VERSION. `get_untracked` is a plain lookup in a store's `data`.
- `noting()` returns an object in which `fetch` notes its findings, such as `lacks_default`.
- `Interrupted` stops the program's code at a time limit, so we must let it pass.
"""
