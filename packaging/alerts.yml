# Prometheus alert rules for Needletail's members and replicas. See docs/operate/monitoring.md.
#
# The rules work with any job name. Those on etcd's metric names also require needletail_version, so that they ignore etcd.
groups:
  - name: needletail-availability
    rules:
      # A target that is down has no metrics, so only its job's name or its past identifies it.
      - alert: NeedletailDown
        expr: |
          up{job=~".*needletail.*"} == 0
            or (up == 0 and on (job, instance) last_over_time(needletail_version[1d]))
        for: 3m
        labels: {severity: critical}
        annotations:
          summary: Prometheus cannot scrape {{ $labels.instance }}.
          description: Check that the server is running and reachable. If it has exited, the last line of its log gives the cause.

      # A replica reports no leader while its upstream is unavailable, which has alerts of its own.
      - alert: NeedletailNoLeader
        expr: |
          etcd_server_has_leader == 0
            and on (job, instance) needletail_version
            unless on (job, instance) needletail_replica_connected
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: Member {{ $labels.instance }} cannot reach a quorum.
          description: Its writes and linearizable reads fail. Start the stopped members, or repair the network between the members.

      - alert: NeedletailHeartbeatsLate
        expr: |
          increase(etcd_server_heartbeat_send_failures_total[5m]) > 5
            and on (job, instance) needletail_version
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: Leader {{ $labels.instance }} sends its heartbeats late.
          description: The leader stalls or lacks CPU time, which can cause elections. Check its CPU limit and its machine's load.

      - alert: NeedletailReadLeasesExpiring
        expr: increase(needletail_read_lease_expirations_total[15m]) > 3
        labels: {severity: warning}
        annotations:
          summary: Writes at leader {{ $labels.instance }} repeatedly wait for a read lease to expire.
          description: The leader's log names the member that holds the lease. Repair it, or start it with --read-leases=leader.

  - name: needletail-storage
    rules:
      - alert: NeedletailAlarmRaised
        expr: |
          etcd_debugging_server_alarms > 0
            and on (job, instance) needletail_version
        labels: {severity: critical}
        annotations:
          summary: Member {{ $labels.server_id }} has a {{ $labels.alarm_type }} alarm.
          description: For NOSPACE, delete keys, compact and disarm the alarm. For CORRUPT, see docs/operate/backup.md.

      - alert: NeedletailDatabaseCorrupt
        expr: needletail_scrub_damaged_pages > 0
        labels: {severity: critical}
        annotations:
          summary: The scrub found corrupt pages in the database of {{ $labels.instance }}.
          description: Check the disk, and replace the database as docs/operate/backup.md describes.

      - alert: NeedletailMemberDiverged
        expr: needletail_server_is_diverged == 1
        labels: {severity: critical}
        annotations:
          summary: The data of member {{ $labels.instance }} differs from that of a quorum.
          description: It rejects requests for keys. Save its data and replace its database, as docs/operate/backup.md describes.

      # If no quorum shares a hash, as with two members, no member counts as diverged, and only this alert fires.
      - alert: NeedletailHashesDiffer
        expr: needletail_hash_mismatches > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: The last comparison at {{ $labels.instance }} found members with other data.
          description: Run needletailctl endpoint hashkv --cluster. If the hashes still differ, see docs/operate/backup.md.

      # The quota applies to the bytes in use, and not to the file's size. It is negative if disabled, as on a replica.
      - alert: NeedletailQuotaAlmostFull
        expr: |
          etcd_mvcc_db_total_size_in_use_in_bytes / (etcd_server_quota_backend_bytes > 0) > 0.8
            and on (job, instance) needletail_version
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: Member {{ $labels.instance }} uses {{ $value | humanizePercentage }} of its quota.
          description: Puts fail when the quota is full. Delete keys and compact the history, or raise --quota-backend-bytes.

      - alert: NeedletailWALSyncsSlow
        expr: |
          histogram_quantile(0.99, rate(etcd_disk_wal_fsync_duration_seconds_bucket[5m])) > 0.1
            and on (job, instance) needletail_version
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: WAL writes at {{ $labels.instance }} take {{ $value | humanizeDuration }} (p99).
          description: The WAL disk is slow. Move the WAL to a faster or dedicated disk with --wal-dir.

      - alert: NeedletailCheckpointsSlow
        expr: |
          histogram_quantile(0.99, rate(etcd_disk_backend_commit_duration_seconds_bucket[5m])) > 0.25
            and on (job, instance) needletail_version
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: Checkpoints at {{ $labels.instance }} take {{ $value | humanizeDuration }} to sync (p99).
          description: The database disk is slow. Remove other load from it, or use a faster disk.

      - alert: NeedletailCommitsSlow
        expr: |
          increase(etcd_server_slow_apply_total[5m]) > 5
            and on (job, instance) needletail_version
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: Commits at {{ $labels.instance }} repeatedly exceed 100 ms.
          description: The disk is slow or memory is short. If major page faults rise too, add memory.

  - name: needletail-reads
    rules:
      # Across regions, a healthy round takes up to three round trips of 100 ms: from a replica to a follower, the leader and a quorum.
      - alert: NeedletailReadsWaitForQuorum
        expr: histogram_quantile(0.99, rate(needletail_read_index_duration_seconds_bucket[5m])) > 0.5
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: Linearizable reads at {{ $labels.instance }} wait {{ $value | humanizeDuration }} for a quorum (p99).
          description: Check the leader's load and the network between the servers. See docs/operate/slow-reads.md.

      - alert: NeedletailReadsWaitForApply
        expr: histogram_quantile(0.99, rate(needletail_read_apply_wait_duration_seconds_bucket[5m])) > 0.25
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: Linearizable reads at {{ $labels.instance }} wait {{ $value | humanizeDuration }} for earlier writes (p99).
          description: This server applies writes too slowly. Check its disk, its memory and the write load. See docs/operate/slow-reads.md.

      - alert: NeedletailReadsWaitForDisk
        expr: histogram_quantile(0.99, rate(needletail_disk_wait_duration_seconds_bucket[5m])) > 0.1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: Uncached reads at {{ $labels.instance }} wait {{ $value | humanizeDuration }} for the disk (p99).
          description: The database disk is saturated. Add memory or IOPS. See docs/operate/slow-reads.md.

  - name: needletail-clients
    rules:
      - alert: NeedletailConnectionsRejected
        expr: increase(needletail_connections_refused_total[5m]) > 0
        labels: {severity: warning}
        annotations:
          summary: Server {{ $labels.instance }} rejects connections.
          description: Look for a client that leaks connections, or raise --max-connections and the open file limit.

      - alert: NeedletailClientBuffersFull
        expr: increase(needletail_client_buffer_exhausted_total[5m]) > 0
        labels: {severity: warning}
        annotations:
          summary: The client buffers of {{ $labels.instance }} have reached their limit.
          description: Clients leave requests unfinished or responses unread. Fix those clients, or raise --max-client-buffer-bytes.

      - alert: NeedletailWatchPaused
        expr: needletail_watch_streams_paused > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: A client of {{ $labels.instance }} is not reading its watch.
          description: The client gets no events until it reads again. Fix or restart it.

      - alert: NeedletailOldReader
        expr: needletail_oldest_reader_age_seconds > 300
        labels: {severity: warning}
        annotations:
          summary: A reader at {{ $labels.instance }} has kept old pages from being reused for {{ $value | humanizeDuration }}.
          description: The file grows by needletail_oldest_reader_held_bytes. Stop the client that reads a snapshot or a range slowly. The log names a client that does not read its range.

  - name: needletail-replicas
    rules:
      - alert: NeedletailReplicaDisconnected
        expr: needletail_replica_connected == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: Replica {{ $labels.instance }} is disconnected from its upstream.
          description: Its writes and linearizable reads fail. Its log gives the cause. Check the upstream, the network and the credentials.

      - alert: NeedletailReplicaLagging
        expr: |
          needletail_replica_lag_seconds > 5
            and on (job, instance) needletail_replica_connected == 1
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: Replica {{ $labels.instance }} lags {{ $value | humanizeDuration }} behind its upstream.
          description: Its serializable reads are stale. Check its log, its free disk space and the upstream's health.

      - alert: NeedletailReplicaCopiesRepeatedly
        expr: increase(needletail_replica_copies_total[1h]) > 2
        labels: {severity: warning}
        annotations:
          summary: Replica {{ $labels.instance }} repeatedly takes a base copy.
          description: Let the upstream retain more history, or address the cause that the replica logs.
