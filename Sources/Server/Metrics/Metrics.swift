// Every metric, in the page's order: one row each with its name, its kind, what it tells, and how it is read.
// docs/reference/metrics.md lists the same rows, and a test compares them.
import NeedletailFrontend
import NeedletailMVCC
import NeedletailServices
import NeedletailTransport
import Synchronization

extension Metric {
  package static let all = requests + member + store + watches + maintenance + network + peers + process

  private static let requests: [Metric] = [
    Metric("grpc_server_started_total", .counter, "Requests begun, by method.") { page in
      RPC.allCases.map { rpc in
        (MetricsPage.labels(rpc), .count(page.threads.reduce(0) { $0 + $1.started(rpc) }))
      }
    },
    Metric("grpc_server_handled_total", .counter, "Requests answered, by method and code.") { page in
      RPC.allCases.flatMap { rpc in
        StatusCode.allCases.compactMap { code in
          let count = page.handled(rpc, code)
          guard count > 0 || code == .ok else { return nil }
          return ("\(MetricsPage.labels(rpc)),grpc_code=\"\(code.name)\"", .count(count))
        }
      }
    },
    Metric("grpc_server_msg_received_total", .counter, "Messages received, by method.") { $0.messages(isSent: false) },
    Metric("grpc_server_msg_sent_total", .counter, "Messages sent, by method.") { $0.messages(isSent: true) },
    Metric("etcd_server_client_requests_total", .counter, "Requests begun, of one answer and of streams.") { page in
      ["unary", "stream"].map { type in
        ("client_api_version=\"unknown\",type=\"\(type)\"", .count(page.started(streams: type == "stream")))
      }
    },
    Metric("grpc_server_handling_seconds", .histogram, "From the request's arrival to its answer's sending.") { page in
      guard page.showsHandlingTimes else { return nil }
      return RPC.allCases.compactMap { rpc in
        var sum = LatencySum()
        for thread in page.threads { sum.add(thread.handling(Int(rpc.rawValue))) }
        return sum.count > 0 ? (MetricsPage.labels(rpc), .latencies(sum)) : nil
      }
    },
  ]

  private static let member: [Metric] = [
    Metric("etcd_server_has_leader", .gauge, "Whether a leader exists.") {
      $0.node.leader.now != 0 || $0.node.reads.isOpen.load(ordering: .relaxed) ? 1 : 0
    },
    Metric("etcd_server_is_leader", .gauge, "Whether this member leads.") {
      $0.node.leader.now == $0.memberID || $0.node.reads.isOpen.load(ordering: .relaxed) ? 1 : 0
    },
    Metric("etcd_server_is_learner", .gauge, "Whether this member only follows, without a vote.") {
      $0.node.isLearner.load(ordering: .relaxed) ? 1 : 0
    },
    Metric("etcd_server_id", .gauge, "This member's id.") { page in
      [("server_id=\"\(String(page.memberID, radix: 16))\"", .count(1))]
    },
    Metric("etcd_server_health_success", .counter, "Times that /health found the server well.") {
      $0.node.healthSuccesses.now
    },
    Metric("etcd_server_health_failures", .counter, "Times that it did not.") { $0.node.healthFailures.now },
    Metric("etcd_server_leader_changes_seen_total", .counter, "Leader changes seen.") { $0.node.leaderChanges.now },
    Metric(
      "needletail_log_stall_seconds", .gauge, "How long the oldest unfinished write of the log has taken.",
      value: { .seconds(Double($0.node.logStall_ns.now) / 1e9) }),
    Metric("etcd_server_proposals_committed_total", .gauge, "Proposals that are durable.") { $0.node.committed.now },
    Metric("etcd_server_proposals_applied_total", .gauge, "Proposals that readers can see.") { $0.node.applied.now },
    Metric("etcd_server_proposals_pending", .gauge, "Proposals on their way.") { $0.node.proposalsPending.now },
    Metric("etcd_server_proposals_failed_total", .counter, "Proposals refused.") { $0.node.proposalsFailed.now },
    Metric("etcd_server_slow_apply_total", .counter, "Commits that took longer than 100 ms.") {
      $0.node.slowApplies.now
    },
    Metric(
      "etcd_server_slow_read_indexes_total", .counter,
      "Questions to the leader about reads that had no answer, and were asked again."
    ) { $0.node.reads.repeatedRounds.now },
    Metric("needletail_read_rounds_total", .counter, "Questions to the leader, each for all reads that waited.") {
      $0.node.reads.rounds.now
    },
    version("etcd_server_version", "server_version", Version.compatible, "The server's version."),
    version("etcd_cluster_version", "cluster_version", Version.clusterLabel, "The cluster's version."),
    version("needletail_version", "version", Version.program, "The program's own version."),
    // etcd's name and labels, which it calls debugging.
    Metric("etcd_debugging_server_alarms", .gauge, "Alarms that are raised, by member and type.") { page in
      page.node.alarms.list.map { alarm in
        ("server_id=\"\(String(alarm.member, radix: 16))\",alarm_type=\"\(alarm.kind.name)\"", .count(1))
      }
    },
  ]

  private static func version(_ name: String, _ label: String, _ version: String, _ help: String) -> Metric {
    Metric(name, .gauge, help, samples: { _ in [("\(label)=\"\(version)\"", .count(1))] })
  }

  private static func noSnapshots(_ name: String) -> Metric {
    Metric(name, .histogram, "Snapshots from other members: there are none.") { _ in .latencies(LatencySum()) }
  }

  private static let store: [Metric] = [
    Metric("etcd_debugging_auth_revision", .gauge, "Changes of users, roles and permissions.") {
      $0.node.users.table.revision
    },
    Metric("etcd_debugging_mvcc_keys_total", .gauge, "Keys that there are.") { $0.keys },
    Metric("etcd_server_quota_backend_bytes", .gauge, "Quota of the database, below 0 = none.") {
      .signed($0.quotaBytes)
    },
    Metric("etcd_mvcc_db_total_size_in_bytes", .gauge, "Bytes of the database's file.") { $0.figures.sizes.fileBytes },
    Metric("etcd_mvcc_db_total_size_in_use_in_bytes", .gauge, "Bytes of the database that hold live data.") {
      $0.figures.sizes.liveBytes
    },
    Metric("etcd_disk_wal_fsync_duration_seconds", .histogram, "From a log write's submission until it is durable.") {
      .latencies(LatencySum($0.node.logWrites))
    },
    Metric("etcd_disk_wal_write_bytes_total", .gauge, "Bytes of entries written to the log.") { $0.node.logBytes.now },
    Metric("etcd_disk_backend_commit_duration_seconds", .histogram, "Commits of the tree, until readers see them.") {
      .latencies(LatencySum($0.node.commits))
    },
    Metric("etcd_disk_backend_defrag_duration_seconds", .histogram, "Defragmentations that clients asked for.") {
      .latencies(LatencySum($0.node.defragmentations))
    },
    Metric("etcd_disk_backend_snapshot_duration_seconds", .histogram, "Snapshots that clients took to the end.") {
      .latencies(LatencySum($0.node.snapshots))
    },
    noSnapshots("etcd_snap_db_fsync_duration_seconds"),
    noSnapshots("etcd_snap_db_save_total_duration_seconds"),
    noSnapshots("etcd_snap_fsync_duration_seconds"),
    Metric("etcd_mvcc_range_total", .counter, "Ranges answered.") { $0.handled(.range, .ok) },
    Metric("etcd_mvcc_put_total", .counter, "Puts answered.") { $0.handled(.put, .ok) },
    Metric("etcd_mvcc_delete_total", .counter, "Deletes answered.") { $0.handled(.deleteRange, .ok) },
    Metric("etcd_mvcc_txn_total", .counter, "Transactions answered.") { $0.handled(.txn, .ok) },
    Metric("needletail_backend_commits_total", .counter, "Commits published to readers.") {
      $0.figures.databaseBatches.now
    },
    Metric("needletail_backend_checkpoints_total", .counter, "Checkpoints made durable.") {
      $0.figures.databaseCheckpoints.now
    },
  ]

  private static let watches: [Metric] = [
    Metric("etcd_debugging_mvcc_watch_stream_total", .gauge, "Watch streams open.") { $0.watch.streams.now },
    Metric("etcd_debugging_mvcc_watcher_total", .gauge, "Watchers on them.") { $0.watch.watchers.now },
    Metric("etcd_debugging_mvcc_slow_watcher_total", .gauge, "Watchers that are behind.") { $0.watch.slowWatchers.now },
    Metric("etcd_debugging_mvcc_events_total", .counter, "Events sent to watchers.") { $0.watch.events.now },
    Metric("etcd_debugging_mvcc_pending_events_total", .gauge, "Events that no connection has in its buffer yet.") {
      $0.watch.pendingEvents.now
    },
    Metric("needletail_watch_streams_paused", .gauge, "Watch streams whose client takes nothing.") {
      $0.watch.pausedStreams.now
    },
    Metric("needletail_watch_buffer_bytes", .gauge, "Bytes of events on their way to clients, as of the last look.") {
      $0.watch.outstandingBytes.now
    },
    Metric(
      "needletail_watch_ring_reads_total", .counter, "Times that watchers who were behind got events from memory."
    ) { $0.watch.ringReads.now },
    Metric("needletail_watch_log_reads_total", .counter, "Times that they got them from the store.") {
      $0.watch.logReads.now
    },
    Metric(
      "needletail_watch_gaps_total", .counter, "Times that all watchers had to, because too much happened at once."
    ) { $0.watch.gaps.now },
  ]

  private static let maintenance: [Metric] = [
    Metric("needletail_readers_holding_back", .gauge, "Readers on a snapshot that is not the newest.") {
      $0.figures.readers.holdingBack.now
    },
    Metric("needletail_oldest_reader_age_seconds", .gauge, "For how long the oldest of them has been there.") {
      .seconds(Double($0.figures.readers.oldestAge_ms.now) / 1e3)
    },
    Metric("needletail_oldest_reader_transaction", .gauge, "The transaction that it sees, 0 = no such reader.") {
      $0.figures.readers.oldestTransaction.now
    },
    Metric("needletail_oldest_reader_held_bytes", .gauge, "Replaced pages that are kept for it alone.") {
      $0.figures.readers.oldestHeldBytes.now
    },
    Metric("needletail_scrub_pages_total", .counter, "Pages read from disk and compared.") { $0.node.scrub.pages.now },
    Metric("needletail_scrub_bytes_total", .counter, "Bytes read from disk for it.") { $0.node.scrub.bytes.now },
    Metric("needletail_scrub_passes_total", .counter, "Times that all of the database was read.") {
      $0.node.scrub.passes.now
    },
    Metric("needletail_scrub_damaged_pages", .gauge, "Pages found damaged on disk since the start.") {
      $0.node.scrub.damagedPages.now
    },
    Metric("needletail_scrub_last_pass_seconds", .gauge, "How long the last whole pass took.") {
      .seconds(Double($0.node.scrub.lastPass_ms.now) / 1e3)
    },
  ]

  private static let network: [Metric] = [
    Metric("etcd_network_client_grpc_received_bytes_total", .counter, "Bytes of messages received over gRPC.") {
      $0.threads.reduce(0) { $0 + $1.messageBytesReceived }
    },
    Metric("etcd_network_client_grpc_sent_bytes_total", .counter, "Bytes of messages sent over gRPC.") {
      $0.threads.reduce(0) { $0 + $1.messageBytesSent }
    },
    Metric("needletail_received_bytes_total", .counter, "Bytes received from clients, whatever they speak.") {
      $0.sum(.receivedBytes)
    },
    Metric("needletail_sent_bytes_total", .counter, "Bytes sent to them.") { $0.sum(.sentBytes) },
    Metric("needletail_connections", .gauge, "Client connections open.") { page in
      UInt64(max(0, (0..<page.group.count).reduce(0) { $0 + page.group.connections($1) }))
    },
    Metric("needletail_connections_accepted_total", .counter, "Connections accepted.") { $0.sum(.accepted) },
    Metric("needletail_connections_refused_total", .counter, "Connections over the limit.") { $0.sum(.refused) },
    Metric("needletail_connections_abandoned_total", .counter, "Connections given up.") { $0.sum(.abandoned) },
    Metric("needletail_connections_moved_total", .counter, "Moves of a connection to another reactor.") {
      $0.sum(.moved)
    },
    Metric(
      "needletail_connection_pauses_total", .counter,
      "Times a connection's requests waited for its answers to drain."
    ) { $0.sum(.pauses) },
    Metric(
      "needletail_client_buffer_bytes", .gauge,
      "Bytes that unfinished requests and untaken answers hold, of connections that hold more than 64 KiB."
    ) { UInt64(clamping: $0.group.memory.held) },
    Metric(
      "needletail_client_buffer_exhausted_total", .counter,
      "Times that they held all that --max-client-buffer-bytes gives them."
    ) { $0.group.memory.timesSpent },
    Metric("needletail_reactor_batches_total", .counter, "Turns of the reactors' loops.") { $0.sum(.batches) },
    Metric("needletail_tls_handshakes_total", .counter, "TLS handshakes that have ended, by result.") { page in
      let handshakes = page.group.secure?.handshakes
      return [
        ("result=\"ok\"", .count(handshakes?.succeeded.now ?? 0)),
        ("result=\"failed\"", .count(handshakes?.failed.now ?? 0)),
      ]
    },
    Metric("needletail_tls_resumed_total", .counter, "Those that went on with an earlier session.") {
      $0.group.secure?.handshakes.resumed.now ?? 0
    },
    Metric("needletail_tls_handshakes_pending", .gauge, "Those that have begun and not ended.") {
      UInt64($0.group.secure?.handshakes.pendingCount ?? 0)
    },
    Metric("needletail_tls_reload_failures_total", .counter, "Changes of certificates that could not be taken over.") {
      $0.endpoints.reduce(0) { $0 + $1.failures.now }
    },
    Metric("needletail_tls_certificate_end_seconds", .gauge, "When the certificate ends, seconds since 1970.") { page in
      page.endpoints.compactMap { endpoint in
        endpoint.policy?.certificateEnd.map { ("endpoint=\"\(endpoint.name)\"", .seconds(Double($0))) }
      }
    },
  ]

  /// One of other members; `name` is etcd's label for them.
  private static func peer(
    _ name: String, _ kind: Kind, _ help: String, _ label: String, _ value: @escaping @Sendable (PeerFigures) -> Value
  ) -> Metric {
    Metric(name, kind, help) { page in
      page.node.peers.all.map { peer in
        let own = label == "Remote" ? "Local=\"\(String(page.memberID, radix: 16))\"," : ""
        return ("\(own)\(label)=\"\(String(peer.id, radix: 16))\"", value(peer))
      }
    }
  }

  private static let peers: [Metric] = [
    peer("etcd_network_active_peers", .gauge, "Other members that are connected both ways.", "Remote") {
      .count($0.isActive.load(ordering: .relaxed) ? 1 : 0)
    },
    peer("etcd_network_disconnected_peers_total", .counter, "Times that a connection to a member was lost.", "Remote") {
      .count($0.disconnections.now)
    },
    peer("etcd_network_peer_sent_bytes_total", .counter, "Bytes sent to a member.", "To") { .count($0.sentBytes.now) },
    peer("etcd_network_peer_received_bytes_total", .counter, "Bytes received from a member.", "From") {
      .count($0.receivedBytes.now)
    },
    peer("etcd_network_peer_sent_failures_total", .counter, "Messages to a member that could not be sent.", "To") {
      .count($0.failures.now)
    },
    peer("etcd_network_peer_round_trip_time_seconds", .histogram, "From a ping of a member to its answer.", "To") {
      .latencies(LatencySum($0.roundTrips))
    },
  ]

  private static let process: [Metric] = [
    Metric("process_resident_memory_bytes", .gauge, "Resident memory.") { _ in ProcessFigures.residentBytes },
    Metric("process_cpu_seconds_total", .counter, "Processor time used.") { _ in .seconds(ProcessFigures.cpuSeconds) },
    Metric("process_start_time_seconds", .gauge, "When the process started, seconds since 1970.") { _ in
      .seconds(ProcessFigures.startTime)
    },
    Metric("process_virtual_memory_bytes", .gauge, "Address space in use.") { _ in ProcessFigures.virtualBytes },
    Metric("process_open_fds", .gauge, "Descriptors that the process has.") { _ in ProcessFigures.descriptors },
    Metric("process_max_fds", .gauge, "Descriptors that the process may have.") { _ in ProcessFigures.descriptorsMax },
  ]
}

extension Atomic where Value == UInt64 {
  fileprivate var now: UInt64 { load(ordering: .relaxed) }
}

extension Atomic where Value == Int {
  /// Counted up and down by several threads: for a moment it may be below 0.
  fileprivate var now: UInt64 { UInt64(clamping: load(ordering: .relaxed)) }
}
