// What the network between the members did during a measurement.

package struct NetworkResult {
  /// Nil if the sites have no delay.
  package let relay: RelayTiming?
  package let distantHaveHighIDs: Bool
}

/// How long the relay really held the bytes that it delivered during a measurement.
package struct RelayTiming {
  package struct Link {
    /// The round trip that was asked for.
    var asked: UInt64 = 0
    var deliveries = 0
    var late: UInt64 = 0

    /// The mean round trip, in nanoseconds. NaN if the link carried nothing.
    package var measured: Double { Double(asked) + 2 * Double(late) / Double(deliveries) }
    var isLate: Bool { asked > 0 && measured > 1.1 * Double(asked) }
  }

  /// In a cluster with one round-trip time, only `betweenSites` is used.
  package var withinSite = Link()
  package var betweenSites = Link()

  package var isLate: Bool { withinSite.isLate || betweenSites.isLate }
}
