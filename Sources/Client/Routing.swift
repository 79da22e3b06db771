// What a caller may say about which member gets which request.

/// How a client spreads its requests over a cluster. By default they take turns among the healthy endpoints.
public struct Routing: Sendable, Equatable {
  /// How often the client asks for the cluster's members, to use the addresses that they advertise; at most ten times a
  /// second. The endpoints that it was given remain as a reserve. Nil: it uses those alone.
  public var syncEvery: Duration?
  /// Sends writes and linearizable reads to the leader, which saves a round trip between members.
  public var preferLeader: Bool
  /// Sends serializable reads to the member with the shortest round trip.
  public var nearest: Bool

  /// Each choice is off unless it is named.
  public init(syncEvery: Duration? = nil, preferLeader: Bool = false, nearest: Bool = false) {
    self.syncEvery = syncEvery
    self.preferLeader = preferLeader
    self.nearest = nearest
  }

  var hasPreference: Bool { preferLeader || nearest }
}
