// The order in which the upstream's endpoints are tried, and the pauses between attempts.

struct EndpointRotation {
  private let urls: [String]
  /// By URL. Empty until it is resolved.
  private var addresses: [[String]]
  private(set) var current = UpstreamEndpoint()
  /// When `current` may be dialed.
  private(set) var due_ns: UInt64 = 0
  private var failures = 0
  /// The replica's revision at the last failure.
  private var revisionAtFailure = UInt64.max
  private var jitter: UInt64
  /// The last problem that was logged for each endpoint. A retry loop repeats it every 30 s.
  private var logged: [UpstreamEndpoint: (why: String, at_ns: UInt64)] = [:]

  init(_ urls: [String], seed: UInt64) { (self.urls, addresses, jitter) = (urls, urls.map { _ in [] }, seed) }

  var count: Int { addresses.reduce(0) { $0 + max($1.count, 1) } }

  mutating func resolved(url: Int, _ found: [String]) { addresses[url] = found }

  func next(after endpoint: UpstreamEndpoint) -> UpstreamEndpoint {
    isLastAddress(endpoint)
      ? UpstreamEndpoint(url: (endpoint.url + 1) % urls.count)
      : UpstreamEndpoint(url: endpoint.url, address: endpoint.address + 1)
  }

  func isLastAddress(_ endpoint: UpstreamEndpoint) -> Bool { endpoint.address + 1 >= addresses[endpoint.url].count }

  func name(of endpoint: UpstreamEndpoint) -> String {
    let (url, known) = (urls[endpoint.url], addresses[endpoint.url])
    return known.count > 1 ? "\(url) (\(known[endpoint.address % known.count]))" : url
  }

  mutating func choose(_ endpoint: UpstreamEndpoint) { current = endpoint }

  /// Moves to the next endpoint. The jittered pause grows with each round in which all have failed, unless the
  /// replica's `revision` has advanced. If only short connections succeed, long pauses would keep it from catching up.
  mutating func failed(after lifetime_ns: UInt64, revision: UInt64, now_ns: UInt64) {
    let wasUseful = lifetime_ns > 10 * ReplicaTime.second || revision > revisionAtFailure
    (failures, revisionAtFailure) = (wasUseful ? 0 : min(failures + 1, 6 * count), revision)
    jitter = jitter &* 6_364_136_223_846_793_005 &+ 1_442_695_040_888_963_407
    let half_ns = min(ReplicaTime.backoffMax / 2, 25 * ReplicaTime.millisecond << (failures / count))
    (current, due_ns) = (next(after: current), now_ns + half_ns + (jitter >> 32) % half_ns)
  }

  /// The current endpoint is of use, although the replica's revision has not advanced.
  mutating func madeProgress() { failures = 0 }

  mutating func shouldLog(_ why: String, at endpoint: UpstreamEndpoint, now_ns: UInt64) -> Bool {
    if let last = logged[endpoint], last.why == why, now_ns < last.at_ns + 30 * ReplicaTime.second { return false }
    logged[endpoint] = (why, now_ns)
    return true
  }

  mutating func forgetProblems() { logged = [:] }

  func checkInvariants() { precondition(urls.indices.contains(current.url)) }
}
