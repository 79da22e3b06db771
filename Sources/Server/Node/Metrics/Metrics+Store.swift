// The rows of `Metric.all` about the store: its state, its disk, its operations, compactions and leases.
import NeedletailMVCC
import NeedletailMember
import NeedletailServices
import NeedletailTransport
import Synchronization

extension Metric {
  static let store: [Metric] = [
    Metric("etcd_debugging_auth_revision", .gauge, "Revision of users, roles and permissions.") {
      $0.node.users.table.revision
    },
    Metric("etcd_debugging_mvcc_keys_total", .gauge, "Number of keys.") { $0.store.keys },
    Metric("etcd_debugging_mvcc_current_revision", .gauge, "Current revision.") { $0.store.revision },
    Metric("etcd_debugging_mvcc_compact_revision", .gauge, "Revision of the last compaction, or -1.") {
      .signed($0.store.compactedRevision)
    },
    Metric("etcd_server_quota_backend_bytes", .gauge, "Database quota; negative if disabled.") {
      .signed($0.quotaBytes)
    },
    Metric("etcd_mvcc_db_total_size_in_bytes", .gauge, "Size of the database file.") { $0.figures.sizes.fileBytes },
    Metric("etcd_mvcc_db_total_size_in_use_in_bytes", .gauge, "Size of the live data in the database.") {
      $0.figures.sizes.liveBytes
    },
  ]

  private static func latencies(
    _ name: String, _ help: String, _ histogram: @escaping @Sendable (NodeStatus) -> LatencyHistogram
  ) -> Metric {
    Metric(name, .histogram, help, value: { .latencies(LatencySum(histogram($0.node))) })
  }

  static let disk: [Metric] = [
    latencies("etcd_disk_wal_fsync_duration_seconds", "Latency of durable WAL writes.") { $0.logWrites },
    latencies("etcd_disk_wal_write_duration_seconds", "Latency of WAL writes, which includes their sync.") {
      $0.logWrites
    },
    Metric("etcd_disk_wal_write_bytes_total", .gauge, "Bytes of entries written to the WAL.") { $0.node.logBytes.now },
    Metric("needletail_wal_written_bytes_total", .counter, "Bytes written to the WAL, with padding and preallocation.")
    {
      $0.node.storage.logWrittenBytes
    },
    Metric(
      "needletail_backend_written_bytes_total", .counter, "Bytes of database pages queued for the disk, estimated."
    ) {
      $0.figures.databaseWrittenBytes.now
    },
    latencies("etcd_disk_backend_commit_duration_seconds", "Latency of a checkpoint's final sync.") {
      $0.storage.finalSyncs
    },
    latencies("etcd_snap_fsync_duration_seconds", "Time to sync a checkpoint's pages, with pauses.") {
      $0.storage.pageSyncs
    },
    latencies("etcd_disk_backend_defrag_duration_seconds", "Duration of requested defragmentations.") {
      $0.defragmentations
    },
    Metric("etcd_disk_defrag_inflight", .gauge, "Whether a requested defragmentation is running.") {
      $0.node.storage.isDefragmenting.now
    },
    latencies("etcd_disk_backend_snapshot_duration_seconds", "Duration of completed snapshot downloads.") {
      $0.snapshots
    },
    latencies("etcd_snap_db_fsync_duration_seconds", "Latency of making a peer's snapshot durable.") {
      $0.storage.installSyncs
    },
    latencies("etcd_snap_db_save_total_duration_seconds", "Time to receive, install and sync a peer's snapshot.") {
      $0.storage.installs
    },
    Metric("etcd_server_snapshot_apply_in_progress_total", .gauge, "Whether a peer's snapshot is being installed.") {
      $0.node.storage.isInstalling.now
    },
    latencies("needletail_backend_commit_duration_seconds", "Latency of in-memory commits.") { $0.commits },
    Metric("needletail_backend_commits_total", .counter, "Commits published to readers.") {
      $0.figures.databaseBatches.now
    },
    Metric("needletail_backend_checkpoints_total", .counter, "Checkpoints made durable.") {
      $0.figures.databaseCheckpoints.now
    },
  ]

  static let operations: [Metric] = [
    Metric("etcd_mvcc_range_total", .counter, "Ranges executed, including comparisons and reads of previous pairs.") {
      $0.handled(.range, .ok) + $0.handled(.rangeStream, .ok) + $0.operations(\.ranges)
    },
    Metric("etcd_mvcc_put_total", .counter, "Puts applied, including those in transactions.") { $0.operations(\.puts) },
    Metric("etcd_mvcc_delete_total", .counter, "Deletes applied, including one for each key of a revoked lease.") {
      $0.operations(\.deletes)
    },
    Metric("etcd_mvcc_txn_total", .counter, "Read or write phases of requests with more than one operation.") {
      $0.operations(\.transactions)
    },
    Metric("etcd_debugging_mvcc_total_put_size_in_bytes", .gauge, "Bytes of keys and values in applied puts.") {
      $0.operations(\.putBytes)
    },
    Metric(
      "etcd_server_apply_duration_seconds", .histogram, "A request's equal share of its commit's duration.",
      samples: applyDurations),
  ]

  private static func applyDurations(_ page: MetricsPage) -> [Sample] {
    AppliedOperation.allCases.flatMap { operation in
      [false, true].compactMap { succeeded in
        let sum = LatencySum(page.node.applies[operation, succeeded: succeeded])
        guard sum.count > 0 else { return nil }
        let (op, version) = operation.labels
        return ("op=\"\(op)\",success=\"\(succeeded)\",version=\"\(version)\"", .durations(sum, unit_ns: 1e9))
      }
    }
  }

  static let compaction: [Metric] = [
    Metric("etcd_debugging_mvcc_db_compaction_keys_total", .counter, "Key versions removed by compactions.") {
      $0.node.storage.compactedVersions.now
    },
    Metric("etcd_debugging_mvcc_db_compaction_last", .gauge, "End of the last compaction in Unix time, or 0.") {
      $0.node.storage.lastCompaction_s.now
    },
    Metric(
      "etcd_debugging_mvcc_db_compaction_pause_duration_milliseconds", .histogram,
      "Time that one step of a compaction blocks writes."
    ) { .durations(LatencySum($0.node.storage.compactionPauses), unit_ns: 1e6) },
    Metric("etcd_debugging_mvcc_db_compaction_total_duration_milliseconds", .histogram, "Duration of compactions.") {
      .durations(LatencySum($0.node.storage.compactions), unit_ns: 1e6)
    },
  ]

  static let leases: [Metric] = [
    Metric("etcd_debugging_lease_granted_total", .counter, "Leases granted.") { $0.applied(.leaseGrant) },
    Metric("etcd_debugging_lease_renewed_total", .counter, "Leases renewed while this member was the leader.") {
      $0.node.renewedLeases.now
    },
    Metric("etcd_debugging_lease_revoked_total", .counter, "Leases revoked, including expired ones.") {
      $0.applied(.leaseRevoke)
    },
    Metric("etcd_debugging_server_lease_expired_total", .counter, "Leases expired while this member was the leader.") {
      $0.node.expiredLeases.now
    },
  ]
}
