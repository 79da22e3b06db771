// Resolves the upstream's URLs and loads the TLS files. Both can block, so each lookup has a thread of its own.
import NeedletailClient
import NeedletailMember
import NeedletailSystem

/// Used only by the upstream thread.
struct UpstreamResolver {
  /// There is at least one address.
  typealias Found = (endpoint: Endpoint, addresses: [SocketAddress])

  private let setup: ReplicaSetup
  private let signal: Signal
  /// By URL. A lookup that outlasts its attempt serves the next one, so that a slow resolver cannot prevent all.
  private var lookups: [Int: Lookup] = [:]
  /// The last successful lookup of each URL.
  private(set) var known: [Int: Found] = [:]

  /// `signal` is raised when a lookup ends.
  init(_ setup: ReplicaSetup, _ signal: Signal) { (self.setup, self.signal) = (setup, signal) }

  mutating func begin(url: Int) { if lookups[url] == nil { lookups[url] = Lookup(setup, url: url, signal) } }

  /// Nil until the lookup has ended. Known addresses keep their order, because DNS servers rotate theirs, and the core
  /// could then be given the same address each time.
  mutating func take(url: Int) -> Result<Found, any Error>? {
    guard let result = lookups[url]?.take() else { return nil }
    lookups[url] = nil
    return result.map { endpoint, addresses in
      let hosts = known[url]?.addresses.map(\.host) ?? []
      let ordered = addresses.sorted { hosts.firstIndex(of: $0.host) ?? .max < hosts.firstIndex(of: $1.host) ?? .max }
      known[url] = (endpoint, ordered)
      return (endpoint, ordered)
    }
  }
}

/// Sendable: the lock hands over the result.
private final class Lookup: @unchecked Sendable {
  private let monitor = Monitor()
  private var result: Result<UpstreamResolver.Found, any Error>?

  init(_ setup: ReplicaSetup, url: Int, _ signal: Signal) {
    do {
      try Thread("upstream-dial") {
        let result = Result { try setup.resolve(url) }
        self.monitor.locked { self.result = result }
        signal.send()
      }.detach()
    } catch {
      result = .failure(error)
    }
  }

  func take() -> Result<UpstreamResolver.Found, any Error>? { monitor.locked { result.take() } }
}
