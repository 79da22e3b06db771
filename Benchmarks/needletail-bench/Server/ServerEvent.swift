// An action that is performed on a server during a measurement.

struct ServerEvent: CustomStringConvertible {
  enum Kind: String, CaseIterable {
    case killLeader = "kill-leader"
    case compact, defrag, snapshot
  }

  let kind: Kind
  /// The offset from the start of the measurement.
  let seconds: Double

  /// `kill-leader@10s`
  init?(_ text: String) {
    let parts = text.split(separator: "@").map(String.init)
    guard parts.count == 2, let kind = Kind(rawValue: parts[0]), let seconds = parseSeconds(parts[1]) else {
      return nil
    }
    (self.kind, self.seconds) = (kind, seconds)
  }

  var description: String { "\(kind.rawValue)@\(JSONLine.figure(seconds))s" }

  /// Sleeps until the event is due, then performs it.
  func run(on server: any MeasuredServer, start: UInt64) throws {
    sleep(until: start + UInt64(seconds * 1e9))
    do { try server.perform(kind) } catch { throw BenchError("\(self): \(error)") }
  }
}
