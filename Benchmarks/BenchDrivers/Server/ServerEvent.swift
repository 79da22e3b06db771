// An action that is performed on a server during a measurement.

package struct ServerEvent: CustomStringConvertible {
  package enum Kind: String, CaseIterable {
    case killLeader = "kill-leader"
    case compact, defrag, snapshot
  }

  package let kind: Kind
  /// The offset from the start of the measurement.
  package let seconds: Double

  /// `kill-leader@10s`
  package init?(_ text: String) {
    let parts = text.split(separator: "@").map(String.init)
    guard parts.count == 2, let kind = Kind(rawValue: parts[0]), let seconds = parseSeconds(parts[1]) else {
      return nil
    }
    (self.kind, self.seconds) = (kind, seconds)
  }

  package var description: String { "\(kind.rawValue)@\(JSONLine.figure(seconds))s" }

  /// Sleeps until the event is due, then performs it.
  package func run(on server: any MeasuredServer, start: UInt64) throws {
    sleep(until: start + UInt64(seconds * 1e9))
    do { try server.perform(kind) } catch { throw BenchError("\(self): \(error)") }
  }
}
