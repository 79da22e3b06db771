// The options of a `backend` configuration, such as `page-size=16384 huge-pages=no`.
import CProcessor
import NeedletailBackend

struct BackendOptions {
  private(set) var database = DatabaseOptions()
  /// Write batches prefetch their keys, so that the cache misses of several edits overlap.
  private(set) var prefetchesKeys = true
  private var usesScalarSearch = false

  private static let names = [
    "page-size", "readers-max", "reservation", "verifies-reads", "membarrier", "huge-pages", "warms-cache",
    "head-search", "prefetch", "slack-percent", "shared", "read-only",
  ]

  init(_ words: [String]) throws {
    // Like its peers, the engine syncs only where a test says so.
    database.syncInterval = nil
    for word in words {
      let parts = word.split(separator: "=", maxSplits: 1).map(String.init)
      let value = parts.count == 2 ? parts[1] : ""
      func isOn(_ yes: String = "yes", _ no: String = "no") throws -> Bool {
        guard let response = [yes: true, no: false][value] else {
          throw BenchError("backend: \(parts[0]) must be \(yes) or \(no)")
        }
        return response
      }
      func number() throws -> UInt64 {
        guard let number = parseNumber(value) else {
          throw BenchError("backend: \(parts[0]) must be a number such as 250000, 250k or 1M, not '\(value)'")
        }
        return number
      }
      switch parts.first {
      case "page-size": database.pageSize = Int(try number())
      case "readers-max": database.readersMax = Int(try number())
      case "reservation": database.reservation = try number()
      case "slack-percent": database.slack = value == "0" ? 0 : Double(try number()) / 100
      case "verifies-reads": database.verifiesReads = try isOn()
      case "shared": database.shared = try isOn()
      case "read-only": database.readOnly = try isOn()
      case "membarrier": database.membarrier = try isOn()
      case "huge-pages": database.hugePages = try isOn()
      case "warms-cache": database.warmsCache = try isOn()
      case "head-search": usesScalarSearch = try isOn("scalar", "auto")
      case "prefetch": prefetchesKeys = try isOn()
      default:
        throw BenchError("backend: unknown option '\(word)'; expected one of " + Self.names.joined(separator: ", "))
      }
    }
    if usesScalarSearch, nt_search_one_by_one(1) == 0 {
      throw BenchError("backend: this CPU supports only one search method for key heads; remove the option")
    }
  }

  /// Call before each measurement: the search method is process-wide, and configurations may differ in it.
  func apply() { _ = nt_search_one_by_one(usesScalarSearch ? 1 : 0) }
}
