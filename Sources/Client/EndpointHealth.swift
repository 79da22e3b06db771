// What one connection has shown of its server.

import NeedletailMessages

/// How good a choice an endpoint is, the best first.
enum Standing: Comparable {
  case healthy
  /// Healthy, but the cluster does not advertise it.
  case reserve
  /// It has no leader, is slow to answer, or has just been unavailable.
  case troubled
  case learner
  case silent
}

/// Counts checks instead of seconds: a client that was itself held up must not blame its servers.
struct EndpointHealth {
  /// Longer than an election takes. A watch that moves may find its revision compacted, so none moves without need.
  private static let checksMax = 3

  /// The request for its status that is not answered yet.
  var probe: (stream: UInt32, frameEnd: UInt64, sentAt: Instant)?
  var silentChecks = 0
  var isLearner = false
  var wasUnavailable = false
  private var leaderlessChecks = 0
  private var hasAnswered = false
  private(set) var isLeader = false
  private(set) var clusterID: UInt64?
  private(set) var roundTrip = Duration.zero

  /// Nil until the first probe has a result.
  var standing: Standing? {
    if silentChecks >= EndpointHealth.checksMax { return .silent }
    guard hasAnswered else { return nil }
    if isLearner { return .learner }
    return wasUnavailable || silentChecks > 0 || leaderlessChecks > 0 ? .troubled : .healthy
  }

  /// Whether reads and streams should stop waiting for it.
  var isCutOff: Bool { max(silentChecks, leaderlessChecks) >= EndpointHealth.checksMax }

  /// `status` is nil where the server refused to tell it, which shows only that it is alive.
  mutating func answered(_ status: StatusResponse?, after time: Duration) {
    // Smoothed, so that one slow answer does not change which member is nearest.
    roundTrip = hasAnswered ? (roundTrip * 3 + time) / 4 : time
    probe = nil
    hasAnswered = true
    wasUnavailable = false
    isLearner = status?.isLearner ?? false
    isLeader = status.map { $0.leader == $0.header.memberID } ?? false
    leaderlessChecks = status?.leader == 0 ? leaderlessChecks + 1 : 0
    clusterID = status?.header.clusterID ?? clusterID
  }
}
