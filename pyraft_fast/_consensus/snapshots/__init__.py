"""A member's snapshots, and how much of its log and its older files stays on disk.

The serving process writes and loads snapshots. This process only learns that one exists, and may
then drop the log that it covers. But others may still need that log. Here the newest snapshot ends
at entry 900, and a follower that is up has the log only up to 840:

    entries      1 ... 840 │ 841 ... 900 │ 901 ... 962
                 may go    │ stay for    │ stay, because no
                           │ that peer   │ snapshot has them

If that follower falls too far behind, or the disk runs short, its entries go too, and it is sent
the snapshot instead. None of this happens in an ordinary turn, so nothing here is compiled.

    newest           which snapshot is the newest, and whether it can be trusted
    keeper           adopts and sends snapshots, and drops what they replace; start here
    fetch            asks another node for a snapshot, although this one has the log
    disk_space       shares the disk between the log and the next snapshot
    history_keeper   trims the older files that are kept for a restore
    log_export       reads the log for an archive, and has it kept meanwhile
    purge            deletes all older files when an operator asks for that

`transport.snapshots` moves the bytes between nodes.
"""
