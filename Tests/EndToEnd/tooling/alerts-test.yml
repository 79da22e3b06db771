# Tests of packaging/alerts.yml for `promtool test rules`, with one sample a minute. test_alerts.py requires a test with each
# alert's name, in which it fires for the instance `faulty` and is not even pending for `healthy`.
rule_files: [../../../packaging/alerts.yml]
tests:
  - name: NeedletailDown
    interval: 1m
    input_series:
      - {series: 'up{instance="faulty", job="pods"}', values: 1x5 0x15}
      - {series: 'needletail_version{instance="faulty", job="pods"}', values: 1x5 stale}
      # A restart.
      - {series: 'up{instance="healthy", job="pods"}', values: 1x5 0 0 1x13}
      - {series: 'needletail_version{instance="healthy", job="pods"}', values: 1x5 stale _ 1x13}
      - {series: 'up{instance="never-started", job="needletail"}', values: 0x20}
      - {series: 'up{instance="another-program", job="pods"}', values: 1x5 0x15}
    promql_expr_test:
      - expr: &alerts count by (alertname, alertstate, instance) (ALERTS)
        eval_time: 20m
        exp_samples:
          - {labels: '{alertname="NeedletailDown", alertstate="firing", instance="faulty"}', value: 1}
          - {labels: '{alertname="NeedletailDown", alertstate="firing", instance="never-started"}', value: 1}

  - name: NeedletailNoLeader
    interval: 1m
    input_series:
      - {series: 'etcd_server_has_leader{instance="faulty"}', values: 1x10 0x10}
      - {series: 'etcd_server_has_leader{instance="healthy"}', values: 1x10 0 1x9}
      - {series: 'etcd_server_has_leader{instance="etcd"}', values: 1x10 0x10}
      - {series: 'needletail_version{instance="faulty"}', values: 1x20}
      - {series: 'needletail_version{instance="healthy"}', values: 1x20}
      - {series: 'etcd_server_has_leader{instance="replica"}', values: 0x20}
      - {series: 'needletail_version{instance="replica"}', values: 1x20}
      - {series: 'needletail_replica_connected{instance="replica"}', values: 1x20}
    promql_expr_test:
      - expr: *alerts
        eval_time: 20m
        exp_samples:
          - {labels: '{alertname="NeedletailNoLeader", alertstate="firing", instance="faulty"}', value: 1}

  - name: NeedletailHeartbeatsLate
    interval: 1m
    input_series:
      - {series: 'etcd_server_heartbeat_send_failures_total{instance="faulty"}', values: 0+2x20}
      - {series: 'etcd_server_heartbeat_send_failures_total{instance="healthy"}', values: 0x17 2x3}
      - {series: 'etcd_server_heartbeat_send_failures_total{instance="etcd"}', values: 0+2x20}
      - {series: 'needletail_version{instance="faulty"}', values: 1x20}
      - {series: 'needletail_version{instance="healthy"}', values: 1x20}
    promql_expr_test:
      - expr: *alerts
        eval_time: 20m
        exp_samples:
          - {labels: '{alertname="NeedletailHeartbeatsLate", alertstate="firing", instance="faulty"}', value: 1}

  - name: NeedletailReadLeasesExpiring
    interval: 1m
    input_series:
      - {series: 'needletail_read_lease_expirations_total{instance="faulty"}', values: 0+1x20}
      - {series: 'needletail_read_lease_expirations_total{instance="healthy"}', values: 0x17 1x3}
    promql_expr_test:
      - expr: *alerts
        eval_time: 20m
        exp_samples:
          - {labels: '{alertname="NeedletailReadLeasesExpiring", alertstate="firing", instance="faulty"}', value: 1}

  - name: NeedletailAlarmRaised
    interval: 1m
    input_series:
      - {series: 'etcd_debugging_server_alarms{instance="faulty", alarm_type="NOSPACE", server_id="1"}', values: _x15 1x5}
      # The alarm was disarmed.
      - {series: 'etcd_debugging_server_alarms{instance="healthy", alarm_type="NOSPACE", server_id="1"}', values: 1x18 stale}
      - {series: 'etcd_debugging_server_alarms{instance="etcd", alarm_type="NOSPACE", server_id="1"}', values: 1x20}
      - {series: 'needletail_version{instance="faulty"}', values: 1x20}
      - {series: 'needletail_version{instance="healthy"}', values: 1x20}
    promql_expr_test:
      - expr: *alerts
        eval_time: 20m
        exp_samples:
          - {labels: '{alertname="NeedletailAlarmRaised", alertstate="firing", instance="faulty"}', value: 1}

  - name: NeedletailDatabaseCorrupt
    interval: 1m
    input_series:
      - {series: 'needletail_scrub_damaged_pages{instance="faulty"}', values: 0x18 1 1}
      - {series: 'needletail_scrub_damaged_pages{instance="healthy"}', values: 0x20}
    promql_expr_test:
      - expr: *alerts
        eval_time: 20m
        exp_samples:
          - {labels: '{alertname="NeedletailDatabaseCorrupt", alertstate="firing", instance="faulty"}', value: 1}

  - name: NeedletailMemberDiverged
    interval: 1m
    input_series:
      - {series: 'needletail_server_is_diverged{instance="faulty"}', values: 0x18 1 1}
      # A member whose database has been replaced.
      - {series: 'needletail_server_is_diverged{instance="healthy"}', values: 1x10 0x10}
    promql_expr_test:
      - expr: *alerts
        eval_time: 20m
        exp_samples:
          - {labels: '{alertname="NeedletailMemberDiverged", alertstate="firing", instance="faulty"}', value: 1}

  - name: NeedletailHashesDiffer
    interval: 1m
    input_series:
      - {series: 'needletail_hash_mismatches{instance="faulty"}', values: 0x10 1x10}
      - {series: 'needletail_hash_mismatches{instance="healthy"}', values: 1x10 0x10}
    promql_expr_test:
      - expr: *alerts
        eval_time: 20m
        exp_samples:
          - {labels: '{alertname="NeedletailHashesDiffer", alertstate="firing", instance="faulty"}', value: 1}

  - name: NeedletailQuotaAlmostFull
    interval: 1m
    input_series:
      - {series: 'etcd_mvcc_db_total_size_in_use_in_bytes{instance="faulty"}', values: 85x20}
      - {series: 'etcd_server_quota_backend_bytes{instance="faulty"}', values: 100x20}
      # A compaction has freed space, but the file keeps its size.
      - {series: 'etcd_mvcc_db_total_size_in_use_in_bytes{instance="healthy"}', values: 44x20}
      - {series: 'etcd_mvcc_db_total_size_in_bytes{instance="healthy"}', values: 97x20}
      - {series: 'etcd_server_quota_backend_bytes{instance="healthy"}', values: 100x20}
      - {series: 'etcd_mvcc_db_total_size_in_use_in_bytes{instance="replica"}', values: 85x20}
      - {series: 'etcd_server_quota_backend_bytes{instance="replica"}', values: -1x20}
      - {series: 'etcd_mvcc_db_total_size_in_use_in_bytes{instance="etcd"}', values: 85x20}
      - {series: 'etcd_server_quota_backend_bytes{instance="etcd"}', values: 100x20}
      - {series: 'needletail_version{instance="faulty"}', values: 1x20}
      - {series: 'needletail_version{instance="healthy"}', values: 1x20}
      - {series: 'needletail_version{instance="replica"}', values: 1x20}
    promql_expr_test:
      - expr: *alerts
        eval_time: 20m
        exp_samples:
          - {labels: '{alertname="NeedletailQuotaAlmostFull", alertstate="firing", instance="faulty"}', value: 1}

  - name: NeedletailWALSyncsSlow
    interval: 1m
    input_series:
      - {series: 'etcd_disk_wal_fsync_duration_seconds_bucket{instance="faulty", le="0.064"}', values: 0+950x20}
      - {series: 'etcd_disk_wal_fsync_duration_seconds_bucket{instance="faulty", le="0.128"}', values: 0+1000x20}
      - {series: 'etcd_disk_wal_fsync_duration_seconds_bucket{instance="faulty", le="+Inf"}', values: 0+1000x20}
      - {series: 'etcd_disk_wal_fsync_duration_seconds_bucket{instance="healthy", le="0.064"}', values: 0+995x20}
      - {series: 'etcd_disk_wal_fsync_duration_seconds_bucket{instance="healthy", le="0.128"}', values: 0+1000x20}
      - {series: 'etcd_disk_wal_fsync_duration_seconds_bucket{instance="healthy", le="+Inf"}', values: 0+1000x20}
      - {series: 'etcd_disk_wal_fsync_duration_seconds_bucket{instance="etcd", le="0.064"}', values: 0+950x20}
      - {series: 'etcd_disk_wal_fsync_duration_seconds_bucket{instance="etcd", le="0.128"}', values: 0+1000x20}
      - {series: 'etcd_disk_wal_fsync_duration_seconds_bucket{instance="etcd", le="+Inf"}', values: 0+1000x20}
      - {series: 'needletail_version{instance="faulty"}', values: 1x20}
      - {series: 'needletail_version{instance="healthy"}', values: 1x20}
    promql_expr_test:
      - expr: *alerts
        eval_time: 20m
        exp_samples:
          - {labels: '{alertname="NeedletailWALSyncsSlow", alertstate="firing", instance="faulty"}', value: 1}

  - name: NeedletailCheckpointsSlow
    interval: 1m
    input_series:
      - {series: 'etcd_disk_backend_commit_duration_seconds_bucket{instance="faulty", le="0.128"}', values: 0+950x20}
      - {series: 'etcd_disk_backend_commit_duration_seconds_bucket{instance="faulty", le="0.512"}', values: 0+1000x20}
      - {series: 'etcd_disk_backend_commit_duration_seconds_bucket{instance="faulty", le="+Inf"}', values: 0+1000x20}
      - {series: 'etcd_disk_backend_commit_duration_seconds_bucket{instance="healthy", le="0.128"}', values: 0+995x20}
      - {series: 'etcd_disk_backend_commit_duration_seconds_bucket{instance="healthy", le="0.512"}', values: 0+1000x20}
      - {series: 'etcd_disk_backend_commit_duration_seconds_bucket{instance="healthy", le="+Inf"}', values: 0+1000x20}
      - {series: 'etcd_disk_backend_commit_duration_seconds_bucket{instance="etcd", le="0.128"}', values: 0+950x20}
      - {series: 'etcd_disk_backend_commit_duration_seconds_bucket{instance="etcd", le="0.512"}', values: 0+1000x20}
      - {series: 'etcd_disk_backend_commit_duration_seconds_bucket{instance="etcd", le="+Inf"}', values: 0+1000x20}
      - {series: 'needletail_version{instance="faulty"}', values: 1x20}
      - {series: 'needletail_version{instance="healthy"}', values: 1x20}
    promql_expr_test:
      - expr: *alerts
        eval_time: 20m
        exp_samples:
          - {labels: '{alertname="NeedletailCheckpointsSlow", alertstate="firing", instance="faulty"}', value: 1}

  - name: NeedletailCommitsSlow
    interval: 1m
    input_series:
      - {series: 'etcd_server_slow_apply_total{instance="faulty"}', values: 0+2x20}
      - {series: 'etcd_server_slow_apply_total{instance="healthy"}', values: 0x17 2x3}
      - {series: 'etcd_server_slow_apply_total{instance="etcd"}', values: 0+2x20}
      - {series: 'needletail_version{instance="faulty"}', values: 1x20}
      - {series: 'needletail_version{instance="healthy"}', values: 1x20}
    promql_expr_test:
      - expr: *alerts
        eval_time: 20m
        exp_samples:
          - {labels: '{alertname="NeedletailCommitsSlow", alertstate="firing", instance="faulty"}', value: 1}

  - name: NeedletailReadsWaitForQuorum
    interval: 1m
    input_series:
      # The healthy instance is a replica of a cluster across regions.
      - {series: 'needletail_read_index_duration_seconds_bucket{instance="faulty", le="0.4096"}', values: 0+950x20}
      - {series: 'needletail_read_index_duration_seconds_bucket{instance="faulty", le="0.8192"}', values: 0+1000x20}
      - {series: 'needletail_read_index_duration_seconds_bucket{instance="faulty", le="+Inf"}', values: 0+1000x20}
      - {series: 'needletail_read_index_duration_seconds_bucket{instance="healthy", le="0.4096"}', values: 0+995x20}
      - {series: 'needletail_read_index_duration_seconds_bucket{instance="healthy", le="0.8192"}', values: 0+1000x20}
      - {series: 'needletail_read_index_duration_seconds_bucket{instance="healthy", le="+Inf"}', values: 0+1000x20}
    promql_expr_test:
      - expr: *alerts
        eval_time: 20m
        exp_samples:
          - {labels: '{alertname="NeedletailReadsWaitForQuorum", alertstate="firing", instance="faulty"}', value: 1}

  - name: NeedletailReadsWaitForApply
    interval: 1m
    input_series:
      - {series: 'needletail_read_apply_wait_duration_seconds_bucket{instance="faulty", le="0.2048"}', values: 0+950x20}
      - {series: 'needletail_read_apply_wait_duration_seconds_bucket{instance="faulty", le="0.4096"}', values: 0+1000x20}
      - {series: 'needletail_read_apply_wait_duration_seconds_bucket{instance="faulty", le="+Inf"}', values: 0+1000x20}
      - {series: 'needletail_read_apply_wait_duration_seconds_bucket{instance="healthy", le="0.2048"}', values: 0+995x20}
      - {series: 'needletail_read_apply_wait_duration_seconds_bucket{instance="healthy", le="0.4096"}', values: 0+1000x20}
      - {series: 'needletail_read_apply_wait_duration_seconds_bucket{instance="healthy", le="+Inf"}', values: 0+1000x20}
    promql_expr_test:
      - expr: *alerts
        eval_time: 20m
        exp_samples:
          - {labels: '{alertname="NeedletailReadsWaitForApply", alertstate="firing", instance="faulty"}', value: 1}

  - name: NeedletailReadsWaitForDisk
    interval: 1m
    input_series:
      - {series: 'needletail_disk_wait_duration_seconds_bucket{instance="faulty", le="0.067108864"}', values: 0+950x20}
      - {series: 'needletail_disk_wait_duration_seconds_bucket{instance="faulty", le="0.134217728"}', values: 0+1000x20}
      - {series: 'needletail_disk_wait_duration_seconds_bucket{instance="faulty", le="+Inf"}', values: 0+1000x20}
      - {series: 'needletail_disk_wait_duration_seconds_bucket{instance="healthy", le="0.067108864"}', values: 0+995x20}
      - {series: 'needletail_disk_wait_duration_seconds_bucket{instance="healthy", le="0.134217728"}', values: 0+1000x20}
      - {series: 'needletail_disk_wait_duration_seconds_bucket{instance="healthy", le="+Inf"}', values: 0+1000x20}
    promql_expr_test:
      - expr: *alerts
        eval_time: 20m
        exp_samples:
          - {labels: '{alertname="NeedletailReadsWaitForDisk", alertstate="firing", instance="faulty"}', value: 1}

  - name: NeedletailConnectionsRejected
    interval: 1m
    input_series:
      - {series: 'needletail_connections_refused_total{instance="faulty"}', values: 0x18 1 1}
      - {series: 'needletail_connections_refused_total{instance="healthy"}', values: 0x5 9x15}
    promql_expr_test:
      - expr: *alerts
        eval_time: 20m
        exp_samples:
          - {labels: '{alertname="NeedletailConnectionsRejected", alertstate="firing", instance="faulty"}', value: 1}

  - name: NeedletailClientBuffersFull
    interval: 1m
    input_series:
      - {series: 'needletail_client_buffer_exhausted_total{instance="faulty"}', values: 0x18 1 1}
      - {series: 'needletail_client_buffer_exhausted_total{instance="healthy"}', values: 0x5 9x15}
    promql_expr_test:
      - expr: *alerts
        eval_time: 20m
        exp_samples:
          - {labels: '{alertname="NeedletailClientBuffersFull", alertstate="firing", instance="faulty"}', value: 1}

  - name: NeedletailWatchPaused
    interval: 1m
    input_series:
      - {series: 'needletail_watch_streams_paused{instance="faulty"}', values: 0x5 1x15}
      - {series: 'needletail_watch_streams_paused{instance="healthy"}', values: 0x10 1x5 0x5}
    promql_expr_test:
      - expr: *alerts
        eval_time: 20m
        exp_samples:
          - {labels: '{alertname="NeedletailWatchPaused", alertstate="firing", instance="faulty"}', value: 1}

  - name: NeedletailOldReader
    interval: 1m
    input_series:
      - {series: 'needletail_oldest_reader_age_seconds{instance="faulty"}', values: 0x13 0+60x6}
      - {series: 'needletail_oldest_reader_age_seconds{instance="healthy"}', values: 0x15 0+60x4}
    promql_expr_test:
      - expr: *alerts
        eval_time: 20m
        exp_samples:
          - {labels: '{alertname="NeedletailOldReader", alertstate="firing", instance="faulty"}', value: 1}

  - name: NeedletailReplicaDisconnected
    interval: 1m
    input_series:
      - {series: 'needletail_replica_connected{instance="faulty"}', values: 1x10 0x10}
      - {series: 'needletail_replica_connected{instance="healthy"}', values: 1x10 0 1x9}
      # The lag of a disconnected replica raises no second alert.
      - {series: 'needletail_replica_lag_seconds{instance="faulty"}', values: 0x10 60+60x10}
    promql_expr_test:
      - expr: *alerts
        eval_time: 20m
        exp_samples:
          - {labels: '{alertname="NeedletailReplicaDisconnected", alertstate="firing", instance="faulty"}', value: 1}

  - name: NeedletailReplicaLagging
    interval: 1m
    input_series:
      - {series: 'needletail_replica_lag_seconds{instance="faulty"}', values: 1x10 8x10}
      - {series: 'needletail_replica_lag_seconds{instance="healthy"}', values: 1.2x20}
      - {series: 'needletail_replica_connected{instance="faulty"}', values: 1x20}
      - {series: 'needletail_replica_connected{instance="healthy"}', values: 1x20}
    promql_expr_test:
      - expr: *alerts
        eval_time: 20m
        exp_samples:
          - {labels: '{alertname="NeedletailReplicaLagging", alertstate="firing", instance="faulty"}', value: 1}

  - name: NeedletailReplicaCopiesRepeatedly
    interval: 1m
    input_series:
      - {series: 'needletail_replica_copies_total{instance="faulty"}', values: 1x5 2x5 3x5 4x5}
      - {series: 'needletail_replica_copies_total{instance="healthy"}', values: 0 1x19}
    promql_expr_test:
      - expr: *alerts
        eval_time: 20m
        exp_samples:
          - {labels: '{alertname="NeedletailReplicaCopiesRepeatedly", alertstate="firing", instance="faulty"}', value: 1}
