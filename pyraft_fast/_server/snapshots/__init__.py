"""Writes and loads snapshots while the node keeps serving, and hands them out as backups.

A snapshot holds the data at one index of the log. It lets consensus delete the log up to there,
shortens a restart, and brings a lagging or repaired node up to date. `_storage.snapshot` has the
file format. A snapshot is made in four steps:

1. `scheduler.py` starts one on request, or when the log has grown enough (`policy.py`,
   `replay_cost.py`).
2. `snapshot.py` forks between two entries. The child writes a temporary file, and syncs it.
3. Once the child has ended, a thread verifies the file's checksums, renames it and syncs the folder
   (`verification.py`).
4. Only then does the snapshot count. The scheduler tells consensus, which may delete old segments.

`loader.py` loads a snapshot, `backups.py` lets clients download one, and `purge.py` replaces all
older files with one. `remains.py` lists what may still quote deleted data. All of this runs in the
serving loop's thread, except for the child and the threads that verify or copy a file.

Two rules apply to the child:

- The fork runs no fork handlers of C libraries, because one of them could hang the program
  (`_runtime.fork`). So the child may inherit a lock that another thread held. It is replaced if it
  falls asleep while it starts, and the snapshot starts again if it sleeps for 5 s later on
  (`stall_watch.py`).
- The child does not write to the data, not even to reference counts, so it keeps sharing their
  pages with its parent (`ext/snapshot/`). A new value type needs its form both there and in
  `_store.codes`.
"""
