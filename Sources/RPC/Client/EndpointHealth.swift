// The health of a server, as observed on one connection.

import NeedletailMessages

/// The rank of an endpoint for routing, best first.
enum Standing: Comparable {
  case healthy
  /// Healthy, but the cluster does not advertise it.
  case reserve
  /// The server has no leader, responds slowly, or was recently unavailable.
  case troubled
  case learner
  case silent
}

/// Counts health checks instead of seconds, so that a stalled client does not mark its servers as unhealthy.
struct EndpointHealth {
  /// This many checks outlast an election. A watch must not move needlessly, because the next server may have compacted
  /// its revision.
  private static let checksMax = 3

  /// The Status request that is in flight.
  var probe: (stream: UInt32, frameEnd: UInt64, sentAt: Instant)?
  var missedChecks = 0
  var isLearner = false
  var wasUnavailable = false
  private var leaderlessChecks = 0
  private var hasResponded = false
  private(set) var isLeader = false
  private(set) var clusterID: UInt64?
  private(set) var roundTrip = Duration.zero

  /// Nil until the first probe has a result.
  var standing: Standing? {
    if missedChecks >= EndpointHealth.checksMax { return .silent }
    guard hasResponded else { return nil }
    if isLearner { return .learner }
    return wasUnavailable || missedChecks > 0 || leaderlessChecks > 0 ? .troubled : .healthy
  }

  /// Whether reads and streams should move to another server.
  var isCutOff: Bool { max(missedChecks, leaderlessChecks) >= EndpointHealth.checksMax }

  /// Records a probe's response. `status` is nil if the server returned an error, which shows only that it is alive.
  mutating func responded(_ status: StatusResponse?, after time: Duration) {
    // Smoothed, so that one slow response does not change which member is nearest.
    roundTrip = hasResponded ? (roundTrip * 3 + time) / 4 : time
    probe = nil
    hasResponded = true
    wasUnavailable = false
    isLearner = status?.isLearner ?? false
    isLeader = status.map { $0.leader == $0.header.memberID } ?? false
    leaderlessChecks = status?.leader == 0 ? leaderlessChecks + 1 : 0
    clusterID = status?.header.clusterID ?? clusterID
  }
}
