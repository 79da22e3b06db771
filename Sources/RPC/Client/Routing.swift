// The public options for routing requests to members.

/// The policy that selects a member for each request. By default, requests go round-robin to the healthy endpoints.
public struct Routing: Sendable, Equatable {
  /// The interval, at least 100 ms, at which the client fetches the member list and adopts the advertised client URLs.
  /// The configured endpoints remain as a fallback. If nil, the client uses only the configured endpoints.
  public var syncEvery: Duration?
  /// Sends writes and linearizable reads to the leader, which saves a round trip between members.
  public var preferLeader: Bool
  /// Sends serializable reads to the member with the shortest round trip.
  public var nearest: Bool

  /// Creates a policy. All options are off by default.
  public init(syncEvery: Duration? = nil, preferLeader: Bool = false, nearest: Bool = false) {
    self.syncEvery = syncEvery
    self.preferLeader = preferLeader
    self.nearest = nearest
  }

  var hasPreference: Bool { preferLeader || nearest }
}
