// All metrics, in output order. Each row has a name, a type, a help text and a closure that reads the value.
// docs/reference/metrics.md lists the same rows, and a test compares them.
import NeedletailFrontend
import NeedletailMVCC
import NeedletailMember
import NeedletailServices
import NeedletailSystem
import NeedletailTransport
import Synchronization

extension Metric {
  package static let all = Array(
    [
      requests, member, health, store, disk, operations, compaction, leases, watches, maintenance, network, peers,
      replica, process,
    ].joined())

  private static let serverErrors: [StatusCode] = [
    .unknown, .deadlineExceeded, .resourceExhausted, .failedPrecondition, .internal, .unavailable, .dataLoss,
  ]

  private static let requests: [Metric] = [
    Metric("grpc_server_started_total", .counter, "Requests started, by method.") { page in
      RPC.allCases.map { rpc in
        (MetricsPage.labels(rpc), .count(page.threads.reduce(0) { $0 + $1.started(rpc) }))
      }
    },
    Metric("grpc_server_handled_total", .counter, "Requests completed, by method and code.") { page in
      RPC.allCases.flatMap { rpc in
        StatusCode.allCases.compactMap { code in
          let count = page.handled(rpc, code)
          // `rate()` misses the errors that create a series, so those that etcd's alerts select begin at 0.
          guard count > 0 || code == .ok || (rpc.service == RPC.range.service && serverErrors.contains(code)) else {
            return nil
          }
          return ("grpc_code=\"\(code.name)\",\(MetricsPage.labels(rpc))", .count(count))
        }
      }
    },
    Metric("grpc_server_msg_received_total", .counter, "Messages received, by method.") { $0.messages(isSent: false) },
    Metric("grpc_server_msg_sent_total", .counter, "Messages sent, by method.") { $0.messages(isSent: true) },
    Metric("etcd_server_client_requests_total", .counter, "Requests started, by type and client version.") { page in
      ClientAPIVersion.all.flatMap { client in
        ["unary", "stream"].compactMap { type in
          let count = page.started(streams: type == "stream", by: client)
          guard count > 0 || client == .unknown else { return nil }
          return ("client_api_version=\"\(client.label)\",type=\"\(type)\"", .count(count))
        }
      }
    },
    Metric(
      "grpc_server_handling_seconds", .histogram,
      "Latency from request arrival to response, without waits for the client."
    ) { page in
      guard page.showsHandlingTimes else { return nil }
      return RPC.allCases.compactMap { rpc in
        var sum = LatencySum()
        for thread in page.threads { sum.add(thread.handling(Int(rpc.rawValue))) }
        return sum.count > 0 ? (MetricsPage.labels(rpc), .latencies(sum)) : nil
      }
    },
  ]

  private static let replica: [Metric] = [
    Metric("needletail_replica_connected", .gauge, "Whether this replica is connected to its upstream.") { page in
      page.node.replica.map { [("", .count($0.isConnected.load(ordering: .relaxed) ? 1 : 0))] }
    },
    Metric("needletail_replica_copies_total", .counter, "Base copies that this replica has installed.") { page in
      page.node.replica.map { [("", .count($0.copies.now))] }
    },
    Metric(
      "needletail_replica_lag_seconds", .gauge, "Time since this replica sent the last probe whose revision it serves."
    ) { page in
      guard let confirmed_ns = page.node.replica?.confirmed_ns.now else { return nil }
      return [("", .seconds(Double(monotonicNanoseconds() - confirmed_ns) / 1e9))]
    },
  ]

  private static let member: [Metric] = [
    Metric("etcd_server_has_leader", .gauge, "Whether a leader exists.") {
      $0.node.leader.now != 0 || $0.node.isSoleVoter.load(ordering: .relaxed) ? 1 : 0
    },
    Metric("etcd_server_is_leader", .gauge, "Whether this member is the leader.") {
      $0.node.leader.now == $0.memberID || $0.node.isSoleVoter.load(ordering: .relaxed) ? 1 : 0
    },
    Metric("etcd_server_is_learner", .gauge, "Whether this member is a learner.") {
      $0.node.isLearner.load(ordering: .relaxed) ? 1 : 0
    },
    Metric("needletail_server_has_history_id", .gauge, "Whether this member has stored its cluster's history ID.") {
      $0.node.hasHistoryID.load(ordering: .relaxed) ? 1 : 0
    },
    Metric("etcd_server_id", .gauge, "This member's ID.") { page in
      [("server_id=\"\(String(page.memberID, radix: 16))\"", .count(1))]
    },
    Metric("etcd_server_leader_changes_seen_total", .counter, "Leader changes seen.") { $0.node.leaderChanges.now },
    Metric(
      "etcd_server_heartbeat_send_failures_total", .counter,
      "Heartbeats that this leader sent an interval or more late."
    ) { $0.node.lateHeartbeats.now },
    Metric("etcd_server_learner_promote_successes", .counter, "Learners promoted while this member was the leader.") {
      $0.node.promotions.now
    },
    Metric(
      "needletail_log_stall_seconds", .gauge, "Age of the oldest WAL write in flight.",
      value: { .seconds(Double($0.node.logStall_ns.now) / 1e9) }),
    Metric("etcd_server_proposals_committed_total", .gauge, "Index of the last committed entry.") {
      $0.node.committed.now
    },
    Metric("etcd_server_proposals_applied_total", .gauge, "Index of the last applied entry.") { $0.node.applied.now },
    Metric("etcd_server_proposals_pending", .gauge, "Proposals not yet applied.") { $0.node.proposalsPending.now },
    Metric("etcd_server_proposals_failed_total", .counter, "Proposals rejected or timed out.") {
      $0.node.proposalsFailed.now
    },
    Metric("etcd_server_slow_apply_total", .counter, "Backend commits slower than 100 ms.") {
      $0.node.slowApplies.now
    },
    Metric(
      "etcd_server_slow_read_indexes_total", .counter,
      "ReadIndex requests retried for lack of a response."
    ) { $0.node.reads.repeatedRounds.now },
    Metric(
      "etcd_server_read_indexes_failed_total", .counter, "ReadIndex requests that timed out or met a leader change."
    ) { $0.node.failedReadRounds.now },
    Metric("needletail_read_rounds_total", .counter, "ReadIndex requests, one per batch of reads.") {
      $0.node.reads.rounds.now
    },
    Metric(
      "needletail_read_index_duration_seconds", .histogram, "Time from a ReadIndex request to its confirmation.",
      value: { .latencies(LatencySum($0.node.readIndexWaits)) }),
    Metric(
      "needletail_read_apply_wait_duration_seconds", .histogram,
      "Time from a ReadIndex confirmation until this member has applied its index.",
      value: { .latencies(LatencySum($0.node.readApplyWaits)) }),
    Metric("needletail_read_lease_held", .gauge, "1 while this member has a read lease.") {
      $0.node.reads.holdsLease(boot_ns: bootNanoseconds()) && !$0.node.isSoleVoter.load(ordering: .relaxed) ? 1 : 0
    },
    Metric("needletail_read_lease_holders", .gauge, "Members with a read lease, for which this leader's writes wait.") {
      UInt64($0.node.readLeaseHolders.load(ordering: .relaxed))
    },
    Metric("needletail_read_lease_expirations_total", .counter, "Read leases that expired while a write waited.") {
      $0.node.expiredReadLeases.now
    },
    Metric(
      "needletail_read_lease_commit_delay_seconds", .histogram,
      "Time from a quorum's acknowledgement to the commit, while other members hold read leases.",
      value: { .latencies(LatencySum($0.node.commitDelays)) }),
    version("etcd_server_version", "server_version", Version.compatible, "Compatible etcd version."),
    version("etcd_cluster_version", "cluster_version", Version.clusterLabel, "Cluster version."),
    version("needletail_version", "version", Version.program, "Needletail version."),
    Metric("etcd_server_feature_enabled", .gauge, "Whether the server behaves as with this feature gate.") { page in
      page.features.map { ("name=\"\($0.name)\",stage=\"\($0.stage)\"", .count($0.isEnabled ? 1 : 0)) }
    },
    // The name and labels are etcd's, including the "debugging" prefix.
    Metric("etcd_debugging_server_alarms", .gauge, "Active alarms, by member and type.") { page in
      page.node.alarms.list.map { alarm in
        ("alarm_type=\"\(alarm.kind.name)\",server_id=\"\(String(alarm.member, radix: 16))\"", .count(1))
      }
    },
  ]

  private static func version(_ name: String, _ label: String, _ version: String, _ help: String) -> Metric {
    Metric(name, .gauge, help, samples: { _ in [("\(label)=\"\(version)\"", .count(1))] })
  }

  private static let health: [Metric] = [
    Metric("etcd_server_health_success", .counter, "Successful /health checks.") { $0.node.healthSuccesses.now },
    Metric("etcd_server_health_failures", .counter, "Failed /health checks.") { $0.node.healthFailures.now },
    Metric("etcd_server_healthcheck", .gauge, "Whether a check of /livez or /readyz last succeeded.") { page in
      page.node.healthChecks.all.map { ("name=\"\($0.name)\",type=\"\($0.type)\"", .count($0.isHealthy ? 1 : 0)) }
    },
    Metric("etcd_server_healthchecks_total", .counter, "Checks of /livez and /readyz, by result.") { page in
      page.node.healthChecks.all.flatMap { check in
        [("error", check.failures), ("success", check.successes)].filter { $1 > 0 }.map { status, count in
          ("name=\"\(check.name)\",status=\"\(status)\",type=\"\(check.type)\"", .count(count))
        }
      }
    },
  ]

  private static let watches: [Metric] = [
    Metric("etcd_debugging_mvcc_watch_stream_total", .gauge, "Open watch streams.") { $0.watch.streams.now },
    Metric("etcd_debugging_mvcc_watcher_total", .gauge, "Active watchers.") { $0.watch.watchers.now },
    Metric("etcd_debugging_mvcc_slow_watcher_total", .gauge, "Watchers catching up.") { $0.watch.slowWatchers.now },
    Metric("etcd_debugging_mvcc_events_total", .counter, "Events sent to watchers.") { $0.watch.events.now },
    Metric("etcd_debugging_mvcc_pending_events_total", .gauge, "Events waiting to be sent.") {
      $0.watch.pendingEvents.now
    },
    Metric("needletail_watch_streams_paused", .gauge, "Watch streams whose client is not reading.") {
      $0.watch.pausedStreams.now
    },
    Metric("needletail_watch_buffer_bytes", .gauge, "Bytes of events buffered for clients, sampled.") {
      $0.watch.outstandingBytes.now
    },
    Metric(
      "needletail_watch_ring_reads_total", .counter, "Catch-up reads served from memory."
    ) { $0.watch.ringReads.now },
    Metric("needletail_watch_log_reads_total", .counter, "Catch-up reads served from the database.") {
      $0.watch.logReads.now
    },
    Metric(
      "needletail_watch_gaps_total", .counter, "Times all watchers had to catch up from the database."
    ) { $0.watch.gaps.now },
  ]

  private static let maintenance: [Metric] = [
    Metric("needletail_readers_holding_back", .gauge, "Readers that pin an old snapshot.") {
      $0.figures.readers.holdingBack.now
    },
    Metric("needletail_oldest_reader_age_seconds", .gauge, "Age of the oldest pin.") {
      .seconds(Double($0.figures.readers.oldestAge_ms.now) / 1e3)
    },
    Metric("needletail_oldest_reader_transaction", .gauge, "Transaction ID of the oldest pin, or 0.") {
      $0.figures.readers.oldestTransaction.now
    },
    Metric("needletail_oldest_reader_held_bytes", .gauge, "Bytes of replaced pages retained only for the oldest pin.") {
      $0.figures.readers.oldestHeldBytes.now
    },
    Metric("needletail_major_page_faults_total", .counter, "Page faults that waited for the disk.") { _ in
      ProcessMetrics.majorFaults
    },
    Metric("needletail_disk_waits_total", .counter, "Reads that waited for the disk off their reactor.") {
      $0.threads.reduce(UInt64(0)) { $0 + $1.diskReads }
    },
    Metric("needletail_disk_waiting_reads", .gauge, "Reads that are queued for a disk thread, or running on one.") {
      $0.threads.reduce(UInt64(0)) { $0 + $1.waitingForDisk }
    },
    Metric(
      "needletail_disk_wait_duration_seconds", .histogram, "Duration of each wait of a read for the disk.",
      value: { .latencies($0.threads.reduce(into: LatencySum()) { $0.add($1.diskWaits) }) }),
    Metric("needletail_hash_comparisons_total", .counter, "Background comparisons of hashes that had a result.") {
      $0.node.hashComparisons.now
    },
    Metric("needletail_hash_mismatches", .gauge, "Members whose hash differed from this member's when last compared.") {
      .count(UInt64($0.node.hashMismatches.load(ordering: .relaxed)))
    },
    Metric("needletail_server_is_diverged", .gauge, "Whether this member's data differs from that of a quorum.") {
      $0.node.isDiverged.load(ordering: .relaxed) ? 1 : 0
    },
    Metric("needletail_scrub_pages_total", .counter, "Pages verified by the scrub.") { $0.node.scrub.pages.now },
    Metric("needletail_scrub_bytes_total", .counter, "Bytes read by the scrub.") { $0.node.scrub.bytes.now },
    Metric("needletail_scrub_passes_total", .counter, "Completed scrub passes.") {
      $0.node.scrub.passes.now
    },
    Metric("needletail_scrub_damaged_pages", .gauge, "Corrupt pages found since startup.") {
      $0.node.scrub.damagedPages.now
    },
    Metric("needletail_scrub_last_pass_seconds", .gauge, "Duration of the last complete scrub pass.") {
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
    Metric("needletail_received_bytes_total", .counter, "Bytes received from clients, all protocols.") {
      $0.sum(.receivedBytes)
    },
    Metric("needletail_sent_bytes_total", .counter, "Bytes sent to clients, all protocols.") { $0.sum(.sentBytes) },
    Metric("needletail_connections", .gauge, "Open client connections.") { page in
      UInt64(max(0, (0..<page.group.count).reduce(0) { $0 + page.group.connections($1) }))
    },
    Metric("needletail_connections_accepted_total", .counter, "Connections accepted.") { $0.sum(.accepted) },
    Metric("needletail_connections_refused_total", .counter, "Connections rejected by a limit.") { $0.sum(.refused) },
    Metric(
      "needletail_connections_abandoned_total", .counter, "Connections dropped after a timeout or a truncated request."
    ) { $0.sum(.abandoned) },
    Metric("needletail_connections_moved_total", .counter, "Connections moved between reactors.") {
      $0.sum(.moved)
    },
    Metric(
      "needletail_connection_pauses_total", .counter,
      "Times a connection paused until its client read responses."
    ) { $0.sum(.pauses) },
    Metric(
      "needletail_client_buffer_bytes", .gauge,
      "Bytes buffered for connections that hold more than 64 KiB."
    ) { UInt64(clamping: $0.group.memory.held) },
    Metric(
      "needletail_client_buffer_exhausted_total", .counter,
      "Times --max-client-buffer-bytes was reached."
    ) { $0.group.memory.timesExhausted },
    Metric("needletail_reactor_batches_total", .counter, "Reactor event loop iterations.") { $0.sum(.batches) },
    Metric("needletail_tls_handshakes_total", .counter, "Finished TLS handshakes, by result.") { page in
      let handshakes = page.group.secure?.handshakes
      return [
        ("result=\"ok\"", .count(handshakes?.succeeded.now ?? 0)),
        ("result=\"failed\"", .count(handshakes?.failed.now ?? 0)),
      ]
    },
    Metric("needletail_tls_resumed_total", .counter, "TLS handshakes that resumed a session.") {
      $0.group.secure?.handshakes.resumed.now ?? 0
    },
    Metric("needletail_tls_handshakes_pending", .gauge, "TLS handshakes in flight.") {
      UInt64($0.group.secure?.handshakes.pendingCount ?? 0)
    },
    Metric("needletail_tls_reload_failures_total", .counter, "Failed certificate reloads.") {
      $0.endpoints.reduce(0) { $0 + $1.failures.now }
    },
    Metric("needletail_tls_certificate_end_seconds", .gauge, "Certificate expiry, in Unix time.") { page in
      page.endpoints.compactMap { endpoint in
        endpoint.policy?.certificateExpiry.map { ("endpoint=\"\(endpoint.name)\"", .seconds(Double($0))) }
      }
    },
  ]

  /// A metric with one sample per peer. `label` is etcd's name for the label that holds the peer's ID.
  private static func peer(
    _ name: String, _ kind: Kind, _ help: String, _ label: String, _ value: @escaping @Sendable (PeerMetrics) -> Value
  ) -> Metric {
    Metric(name, kind, help) { page in
      page.node.peers.all.map { peer in
        let own = label == "Remote" ? "Local=\"\(String(page.memberID, radix: 16))\"," : ""
        return ("\(own)\(label)=\"\(String(peer.id, radix: 16))\"", value(peer))
      }
    }
  }

  private static let peers: [Metric] = [
    Metric("etcd_network_known_peers", .gauge, "The members that this member knows, including itself.") { page in
      page.node.members.table.records.map {
        ("Local=\"\(String(page.memberID, radix: 16))\",Remote=\"\(String($0.member.id, radix: 16))\"", .count(1))
      }
    },
    peer("etcd_network_active_peers", .gauge, "Whether a peer is connected in both directions.", "Remote") {
      .count($0.isActive.load(ordering: .relaxed) ? 1 : 0)
    },
    peer("etcd_network_disconnected_peers_total", .counter, "Disconnections from a peer.", "Remote") {
      .count($0.disconnections.now)
    },
    peer("etcd_network_peer_sent_bytes_total", .counter, "Bytes sent to a peer.", "To") { .count($0.sentBytes.now) },
    peer("etcd_network_peer_received_bytes_total", .counter, "Bytes received from a peer.", "From") {
      .count($0.receivedBytes.now)
    },
    peer("etcd_network_peer_sent_failures_total", .counter, "Messages that could not be sent to a peer.", "To") {
      .count($0.failures.now)
    },
    peer("etcd_network_peer_round_trip_time_seconds", .histogram, "Round-trip time to a peer.", "To") {
      .latencies(LatencySum($0.roundTrips))
    },
    peer("etcd_network_snapshot_send_inflights_total", .gauge, "Snapshots being sent to a peer.", "To") {
      .count($0.snapshotsSending.now)
    },
    peer("etcd_network_snapshot_receive_inflights_total", .gauge, "Snapshots being received from a peer.", "From") {
      .count($0.isReceivingSnapshot.now)
    },
  ]

  private static let process: [Metric] = [
    Metric("process_resident_memory_bytes", .gauge, "Resident memory.") { _ in ProcessMetrics.residentBytes },
    Metric("process_cpu_seconds_total", .counter, "CPU time used.") { _ in .seconds(ProcessMetrics.cpuSeconds) },
    Metric("process_start_time_seconds", .gauge, "Process start, in Unix time.") { _ in
      .seconds(ProcessMetrics.startTime)
    },
    Metric("process_virtual_memory_bytes", .gauge, "Address space in use.") { _ in ProcessMetrics.virtualBytes },
    Metric("process_open_fds", .gauge, "Open file descriptors.") { _ in ProcessMetrics.descriptors },
    Metric("process_max_fds", .gauge, "Limit of open file descriptors.") { _ in ProcessMetrics.descriptorsMax },
    Metric("os_fd_used", .gauge, "Open file descriptors.") { _ in ProcessMetrics.descriptors },
    Metric("os_fd_limit", .gauge, "Limit of open file descriptors.") { _ in ProcessMetrics.descriptorsMax },
  ]
}

extension Atomic where Value == UInt64 {
  var now: UInt64 { load(ordering: .relaxed) }
}

extension Atomic where Value == Bool {
  var now: UInt64 { load(ordering: .relaxed) ? 1 : 0 }
}

extension Atomic where Value == Int {
  /// Several threads increment and decrement the value, so it can briefly be negative.
  fileprivate var now: UInt64 { UInt64(clamping: load(ordering: .relaxed)) }
}
