# Alerts for pyraft-fast. They expect the job of prometheus.yml: one for each cluster.
groups:
  - name: pyraft
    rules:
      - alert: PyraftNoLeader
        expr: max by (job) (pyraft_leader_known) == 0
        for: 15s
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.job }} has no leader"
          description: No node reaches a majority, so the cluster answers neither reads nor writes. Start the missing nodes, or see `pyraft-fast recover`.

      # The rule above needs a node that answers. With service discovery, dead nodes have no `up`,
      # so this one fires for up to a day after a job has lost all its targets.
      - alert: PyraftAllNodesDown
        expr: max by (job) (up{job=~"pyraft.*"}) == 0 or (max by (job) (max_over_time(up{job=~"pyraft.*"}[1d])) unless max by (job) (up))
        for: 30s
        labels: {severity: critical}
        annotations:
          summary: "no node of {{ $labels.job }} answers"
          description: All nodes are dead, or Prometheus cannot reach them. Their logs and dmesg say why they ended. A common cause is a memory limit that all have reached.

      - alert: PyraftAllNodesReplaying
        expr: min by (job) (pyraft_replaying) == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "no node of {{ $labels.job }} has caught up with the log"
          description: Clients get LOADING. /readyz shows the progress; if there is none, the nodes' logs say what they need.

      - alert: PyraftGroupDown
        expr: max by (job, group) (pyraft_group_up) == 0 unless max by (job, group) (pyraft_group_slots) == 0
        for: 15s
        labels: {severity: critical}
        annotations:
          summary: "group {{ $labels.group }} of {{ $labels.job }} has no leader"
          description: The keys in its slots are unavailable. `pyraft-fast status` shows which of its nodes are down.

      - alert: PyraftNodeDown
        expr: up{job=~"pyraft.*"} == 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} does not answer"
          description: Check the process, and the login that Prometheus uses.

      - alert: PyraftNodeWithoutMajority
        expr: pyraft_leader_known == 0
        for: 30s
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} reaches no leader"
          description: Its clients get CLUSTERDOWN. If other nodes have a leader, the network to this one is cut, or it cannot finish joining; its /readyz says which.

      - alert: PyraftNodeNotReady
        expr: pyraft_ready == 0 and pyraft_leader_known == 1 and pyraft_replaying == 0
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} is not ready"
          description: "`pyraft-fast status` says why, such as a disk that is stuck."

      - alert: PyraftMajorityAtRisk
        expr: pyraft_voters > 2 and pyraft_voters_reached <= floor(pyraft_voters / 2) + 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.job }} does not survive the loss of another node"
          description: Bring the missing node back, or replace it.

      - alert: PyraftTwoVoters
        expr: max by (job) (pyraft_voters) == 2
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.job }} has two voters, and stops if either fails"
          description: Add a third. `pyraft-fast status` shows whether a member has lost its vote.

      - alert: PyraftMemberLags
        expr: pyraft_member_lag_entries > 10000
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "node {{ $labels.member }} is {{ $value }} entries behind"
          description: Check its disk and network.

      - alert: PyraftDataDiffer
        expr: max_over_time(pyraft_differing_nodes[15m]) > 0 # a difference soon ends
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} knows of nodes with other data"
          description: A plain handler or script is not deterministic. The nodes' logs name it. If a node has stopped, keep its files and do what its last line says.

      - alert: PyraftDataRepaired
        expr: pyraft_repairs_uncleared > 0
        labels: {severity: critical}
        annotations:
          summary: "the nodes of {{ $labels.instance }} had different data, and some results were discarded"
          description: pyraft-fast status names the command and the log entry. Follow "After a repair" in Troubleshooting. RAFT.REPAIR CLEAR ends this alert.

      - alert: PyraftCommandSuspended
        expr: pyraft_commands_suspended > 0
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} refuses a handler or script that had different results on different nodes"
          description: pyraft-fast status names it. Deploy corrected code, or send RAFT.REPAIR RESUME once the cause is gone.

      - alert: PyraftCommandIsolated
        expr: max by (job) (pyraft_commands_isolated) > 0
        labels: {severity: warning}
        annotations:
          summary: A write or timer of a machine has crashed its process, or has reached its time limit
          description: pyraft-fast status names it, and the leader's log says what happened. Restart any node that hangs, and deploy corrected code.

      - alert: PyraftTimerFailing
        expr: max by (job, field) (pyraft_timers_failing) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} timers in {{ $labels.field }} keep failing"
          description: RAFT.TIMERS {{ $labels.field }} FAILING shows their errors. Fix the cause, or remove them with RAFT.TIMER CANCEL.

      - alert: PyraftTimersHeld
        expr: max by (job, field) (pyraft_timers_held) > 0
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: "timers in {{ $labels.field }} have been held for an hour"
          description: An operator or a restore has held them. pyraft-fast status says which. RAFT.TIMER RELEASE lets them run.

      - alert: PyraftClockWrong
        expr: abs(pyraft_clock_offset_seconds) > 1
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "the clock of {{ $labels.instance }} is off by {{ $value }} s"
          description: Fix time synchronisation on that host.

      - alert: PyraftDiskSlow
        expr: histogram_quantile(0.99, rate(pyraft_log_sync_seconds_bucket[5m])) > 0.1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "the disk of {{ $labels.instance }} takes {{ $value | humanizeDuration }} to sync"
          description: Move other load off that disk.

      - alert: PyraftDiskFull
        expr: pyraft_disk_free_bytes < 0.1 * pyraft_disk_bytes or pyraft_disk_free_bytes < 1.5 * pyraft_snapshot_bytes
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "the disk of {{ $labels.instance }} has {{ $value | humanize1024 }}B left"
          description: The next snapshot may find no room, and then the node stops. Free some space, but never delete the node's own files.

      - alert: PyraftSnapshotsFail
        expr: increase(pyraft_snapshot_failures_total[30m]) > 0
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} cannot write snapshots; its log says why"
          description: The log cannot be shortened meanwhile. Check disk space and memory.

      - alert: PyraftClientsFull
        expr: pyraft_clients > 0.9 * pyraft_clients_max
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} is about to refuse clients"
          description: Look for a leak in CLIENT LIST, or raise maxclients and the limit of open files.

      - alert: PyraftNodeBusy
        expr: pyraft_facts_age_seconds > 5
        labels: {severity: warning}
        annotations:
          summary: "a handler keeps {{ $labels.instance }} from answering"
          description: SLOWLOG GET names it when it has ended.

      - alert: PyraftReplayInProgress
        expr: pyraft_replaying == 1
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} is still catching up with the log"
          description: Do not stop another node yet. /readyz shows the progress; if there is none, read the node's log. A lower --log-max shortens the next replay.

      - alert: PyraftMemoryNearlyFull
        expr: pyraft_memory_used_bytes / (pyraft_memory_limit_bytes > 0) > 0.9 + 0.1 * pyraft_memory_evicts
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} uses {{ $value | humanizePercentage }} of maxmemory"
          description: Writes are about to be refused. Raise the limit or delete keys. (A node that evicts keys alerts only above the limit.)

      - alert: PyraftCertificateExpiresSoon
        expr: pyraft_certificate_expiry_time_seconds - time() < 14 * 86400
        labels: {severity: warning}
        annotations:
          summary: "the {{ $labels.credential }} of {{ $labels.instance }} expires in {{ $value | humanizeDuration }}"
          description: Replace the files of the certificate, or of its issuer. The node reloads them by itself.

      - alert: PyraftCertificateExpiring
        expr: pyraft_certificate_expiry_time_seconds - time() < 2 * 86400
        labels: {severity: critical}
        annotations:
          summary: "the {{ $labels.credential }} of {{ $labels.instance }} expires within two days, or has expired"
          description: Replace the files of the certificate, or of its issuer. The node reloads them by itself.

      - alert: PyraftCredentialReloadFailed
        expr: pyraft_credential_reload_failed == 1
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "the {{ $labels.credential }} of {{ $labels.instance }} is missing or was refused"
          description: The node still uses the old one, but will not have it after a restart. Its log names the file and the cause.

      - alert: PyraftSecretChanged
        expr: increase(pyraft_credential_changes_total{credential="cluster secret"}[15m]) > 0
        labels: {severity: warning}
        annotations:
          summary: "the cluster secret of {{ $labels.instance }} has changed"
          description: This is expected during a rotation. Otherwise restore the file, or the node will be cut off when its links reconnect.

      # These two are for `pyraft-fast backup --follow --http`, in a job whose name starts with "archive".
      - alert: PyraftArchiveBehind
        expr: pyraft_archive_lag_seconds > 60 or up{job=~"archive.*"} == 0
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "the archive of {{ $labels.instance }} lacks the latest writes, or its archiver is down"
          description: The archiver's log says why. Common causes are a full disk and a cluster that it cannot reach.

      - alert: PyraftArchiveIncomplete
        expr: time() - (pyraft_archive_loss_time_seconds > 0) < 3600
        labels: {severity: warning}
        annotations:
          summary: "the archive of {{ $labels.instance }} has a gap or has lost a file"
          description: Some moments cannot be restored. `pyraft-fast log FOLDER` names them. Look for a cleanup job or a failing disk.
