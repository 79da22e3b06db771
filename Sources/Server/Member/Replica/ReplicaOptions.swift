// The configuration and the limits of `ReplicaCore`.

package struct ReplicaOptions: Sendable {
  package struct Login: Sendable {
    package let name: String
    package let password: String

    package init(name: String, password: String) { (self.name, self.password) = (name, password) }
  }

  /// The upstream's client URLs.
  package var endpoints: [String]
  /// Nil for an anonymous replica.
  package var login: Login?
  /// The watch is not read while this many bytes of events are unpublished.
  package var unpublishedBytesMax = 64 << 20
  /// A replica that reconnects further behind takes a base copy, because etcd rereads the whole backlog for every 1,000
  /// revisions that it sends.
  package var backlogMax: UInt64 = 100_000
  /// The first base copy is this many revisions old, so that clients can watch from revisions that they have seen.
  package var firstHistory: UInt64 = 1_000
  /// etcd counts all remaining keys for each page of a base copy, so pages grow to this size.
  package var pageBytes = 16 << 20
  /// A larger response fails its call.
  package static let responseBytesMax = 256 << 20

  package init(endpoints: [String]) { self.endpoints = endpoints }

  /// What the operator can do about a denial.
  package static func remedy(hasUser: Bool) -> String {
    hasUser
      ? "Check --replica-user and --replica-password-file, and that the user can read all keys"
      : "Set --replica-user and --replica-password-file to a user who can read all keys"
  }
}

/// The replica's time limits.
enum ReplicaTime {
  static let millisecond: UInt64 = 1_000_000
  static let second = 1_000 * millisecond
  /// A connection is replaced after this long without a byte that is due.
  static let silence = 5 * second
  /// etcd may take long to read a page of a large store, and sends nothing meanwhile.
  static let pageSilence = 60 * second
  /// Without a successful probe for this long, the replica reports no leader.
  static let leaderless = 5 * second
  /// The next endpoint is dialed too after a response is overdue for this long. A slow link gets longer, within a
  /// bound that leaves time before the replica reports no leader.
  static let patience = second...3 * second
  /// After a GOAWAY, the next connection must pass a probe within this time. A restore could fall into a longer gap.
  static let succession = second
  /// After this long between two successful probes, besides a round trip, the history is compared again. etcd's gRPC
  /// proxy keeps a watch open through a restore.
  static let outage = 3 * second / 2
  /// How long the calls on a replaced connection may take to finish.
  static let retirement = 30 * second
  /// Without a successful probe for this long, a restarted replica serves the data that it has.
  static let startup = 5 * second
  /// The longest pause between connection attempts.
  static let backoffMax = 2 * second
}
