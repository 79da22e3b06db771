// Something that happens to a server during a measurement.
import Glibc

struct ServerEvent: CustomStringConvertible {
  enum Kind: String, CaseIterable {
    case killLeader = "kill-leader"
    case compact, defrag, snapshot
  }

  let kind: Kind
  /// From the start of the measurement.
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

  /// Sleeps until the event is due.
  func run(on server: any MeasuredServer, start: UInt64) throws {
    let due = start + UInt64(seconds * 1e9)
    while case let now = nanoseconds(), now < due { usleep(UInt32(min(due - now, 1_000_000_000) / 1_000)) }
    do { try server.perform(kind) } catch { throw BenchError("\(self): \(error)") }
  }
}
