// What a server is asked, and how long that takes.

/// How many sockets, and how many requests in flight on each.
struct LoadShape: Hashable {
  var connections: Int
  var depth: Int

  init(connections: Int, depth: Int) { (self.connections, self.depth) = (connections, depth) }

  init?(_ text: String) {
    let parts = text.split(separator: "x").map { parseCount(String($0), 1...4096) ?? 0 }
    guard parts.count == 2, parts[0] > 0, (1...1024).contains(parts[1]) else { return nil }
    (connections, depth) = (parts[0], parts[1])
  }
}

struct ServerLoad {
  var workload: ServerWorkload
  var shape: LoadShape
  /// Of an open loop; nil: a closed one.
  var rate: Double?
  var repetitions: Int
  var seconds: Double
  /// While another client puts at full speed.
  var besideWriter = false
  var clientThreads = 1
  /// The server is restarted with its files evicted from the page cache, and is not warmed up.
  var isCold = false
  /// Seconds of each part of the time series, if one is recorded.
  var interval: Double?
  var events: [ServerEvent] = []
  /// Names the dataset in a matrix that has several.
  var dataset: [String] = []
  /// Configurations that are not asked so much: they are far from it.
  var without: Set<String> = []
  /// The rate was chosen for the user, after a probe; -1 before that.
  var isChosen = false

  var name: String {
    let rate = rate.map { $0 < 0 ? " at a rate chosen after a probe" : " at \(readable($0))/s" }
    return "\(testName) \(shape.connections) × \(shape.depth)" + (rate ?? "") + (variant.isEmpty ? "" : ", " + variant)
  }

  var testName: String { workload.name + (besideWriter ? "+writer" : "") }

  /// The settings that tell this load from others of the same test, shape and rate.
  var variant: String {
    let client = (clientThreads > 1 ? ["\(clientThreads) client threads"] : []) + (isCold ? ["cold cache"] : [])
    return (dataset + workload.details + client + events.map(\.description)).joined(separator: ", ")
  }

  /// What tells a measurement apart from all others of its run.
  func place(_ label: String, _ repetition: Int) -> Place {
    Place(
      label: label, test: testName, shape: [shape.connections, shape.depth], rate: rate ?? 0, variant: variant,
      repetition: repetition)
  }

  var warmUpSeconds: Double { max(seconds / 10, rate == nil ? 0 : 0.2) }

  /// With the warm-up or the restart before, and a little for the connections.
  var expected: Double { 0.05 + seconds + (isCold ? 1 : warmUpSeconds) }
}

/// A measurement within a run, as its line tells it, too.
struct Place: Hashable {
  var label: String
  var test: String
  /// Connections and depth, or threads.
  var shape: [Int]
  var rate = 0.0
  var variant = ""
  var repetition: Int
}

extension ServerSuite {
  /// How long all of it should take, in seconds.
  static func seconds(_ loads: [ServerLoad], _ setups: [Setup<ServerName>], records: UInt64) -> Double {
    let starts = setups.reduce(0) { $0 + loading(records, $1.base) }
    return loads.reduce(starts) { sum, load in
      sum + load.expected * Double(load.repetitions * setups.count { !load.without.contains($0.label) })
    }
  }

  /// Starting a server and putting all records.
  static func loading(_ records: UInt64, _ server: ServerName) -> Double {
    0.5 + Double(records) / (server == .etcd || server == .etcd2 ? 12_000 : 80_000)
  }
}
