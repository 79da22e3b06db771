// The result line of one measurement of a server. docs/reference/matrix.md describes its fields.
import BenchDrivers
import BenchReports
import Histogram

extension JSONLine {
  /// Adds the pauses of the machine and the server's resource usage.
  mutating func add(_ measurement: ServerDriver.ServerMeasurement, writes: Int) {
    add(measurement.pauses, start: measurement.result.start, length: measurement.result.nanoseconds)
    guard let total = measurement.resources?.total else { return }
    let bytes = total.disk_bytes.map(Double.init) ?? .nan
    add("rss_peak_bytes", total.resident_bytes)
    add("disk_bytes_written", figure: bytes)
    add("disk_bytes_per_write", figure: writes > 0 ? bytes / Double(writes) : .nan)
  }
}

extension ServerSuite {
  /// The measured fields.
  func fields(_ measurement: ServerDriver.ServerMeasurement, _ load: ServerLoad, _ server: any MeasuredServer)
    -> JSONLine
  {
    var line = JSONLine()
    describe(measurement.result, &line)
    if let series = measurement.result.series(load, resources: measurement.resources?.intervals ?? []) {
      line.add("intervals", series)
    }
    line.add("by_operation", measurement.operations(load).map(\.line))
    line.add(measurement, writes: measurement.writes(load))
    line.add("server_cpu_us_per_request", figure: measurement.cost)
    if measurement.upstream_ns != nil {
      line.add("upstream_cpu_us_per_request", figure: measurement.upstreamCost)
      line.add("replica_cpu_us_per_request", figure: measurement.cost - measurement.upstreamCost)
    }
    line.add("server_cpu", figure: measurement.usage.serverShare)
    line.add("client_cpu", figure: measurement.usage.clientShare)
    line.add("client_bound", measurement.isClientBound)
    line.add("foreign_cpu", figure: measurement.usage.foreign)
    if let written = measurement.written { line.add("written_beside", written) }
    if let footprint = server.footprint { line.add(memory: footprint) }
    if let bytes = measurement.diskBytesRead {
      line.add("disk_bytes_read", bytes)
      line.add("disk_bytes_read_per_op", figure: Double(bytes) / Double(measurement.result.requests))
    }
    if let restart = measurement.restart_ns { line.add("restart_ms", figure: Double(restart) / 1e6) }
    if let network = measurement.network { describe(network, server.setup.server.topology, &line) }
    line.add("config", configuration(server))
    return line
  }

  /// The fields that say what is measured. The steps of a search pass the `seconds` of the search.
  func fields(_ load: ServerLoad, _ setup: Setup<ServerName>, seconds: Double? = nil) throws -> JSONLine {
    let conditions = [
      "seconds": JSONLine.figure(seconds ?? load.seconds), "interval": load.interval.map(JSONLine.figure),
    ]
    var line = try session.fields(suite: "server", setup, conditions: conditions)
    describe(setup, &line)
    describe(load, &line)
    return line
  }

  func configuration(_ server: any MeasuredServer) -> String {
    "\(server.configuration); \(server.setup.server.reads) reads; \(session.pinned)"
  }

  private func describe(_ setup: Setup<ServerName>, _ line: inout JSONLine) {
    let options = setup.server
    if options.isTarget {
      line.add("target", options.target.map(\.description).joined(separator: ","))
    } else {
      line.add("members", options.members)
      describe(options.topology, &line)
      line.add("replicas", options.replicas)
      if setup.base != .needletailLocal { line.add("socket", options.socket.rawValue) }
      line.add("endpoint", options.endpoint.description)
    }
    line.add("tls", options.tls)
    line.add("auth", options.auth)
    if setup.base.isEtcdCompatible { line.add("reads", options.reads.rawValue) }
  }

  private func describe(_ topology: Topology, _ line: inout JSONLine) {
    if topology.sites.count > 1 {
      line.add("sites", Topology.sum(topology.sites))
      line.add("leader", topology.leaderSite.description)
    }
    guard topology.hasDelay else { return }
    line.add("rtt", topology.delays.description)
    line.add("rtt_ns", Int(topology.delays.longest))
  }

  private func describe(_ network: NetworkResult, _ topology: Topology, _ line: inout JSONLine) {
    if topology.sites.count > 1 { line.add("distant_ids", network.distantHaveHighIDs ? "high" : "low") }
    guard let relay = network.relay else { return }
    line.add("relay_rtt_ns", figure: relay.betweenSites.measured)
    if topology.delays.withinSite != topology.delays.betweenSites {
      line.add("relay_site_rtt_ns", figure: relay.withinSite.measured)
    }
    line.add("relay_late", relay.isLate)
  }

  private func describe(_ load: ServerLoad, _ line: inout JSONLine) {
    line.add("test", load.testName)
    if let mix = load.workload.mix { line.add("mix", mix.mix) }
    line.addRecords()
    line.add("connections", load.shape.connections)
    line.add("depth", load.shape.depth)
    if let limit = load.workload.limit { line.add("limit", limit) }
    if load.workload.replaysRequests {
      line.addRequests()
    } else {
      line.add("distribution", load.workload.distribution.rawValue)
    }
    line.add("client_threads", load.clientThreads)
    line.add("cache", load.isCold ? "cold" : "warm")
    line.add("loop", load.rate == nil && !load.isSearch ? "closed" : "open")
    if let target = load.rate { line.add("target_per_s", figure: target) }
    if !load.background.isEmpty { line.add("beside_list", load.background.map(\.description).joined(separator: ",")) }
    if let limit = load.latencyLimit { line.add("within", limit.description) }
    if let goal = load.goal { line.add("goal", goal.description) }
    if load.restarts { line.add("restart", true) }
    if !load.variant.isEmpty { line.add("variant", load.variant) }
    guard !load.events.isEmpty else { return }
    line.add("event_list", load.events.map(\.description).joined(separator: ","))
    let events = load.events.map { event in
      var part = JSONLine()
      part.add("event", event.kind.rawValue)
      part.add("at_s", figure: event.seconds)
      return part
    }
    line.add("events", events)
  }

  private func describe(_ result: LoadResult, _ line: inout JSONLine) {
    line.add("seconds", figure: Double(result.nanoseconds) / 1e9)
    if let open = result.open {
      line.add("offered", open.offered)
      line.add("unanswered", open.outstanding)
      line.add("saturated", open.isSaturated)
      if open.isDepthBound { line.add("depth_bound", true) }
      line.add("late_hdr", open.late.encoded)
    }
    line.add("requests", result.requests)
    line.add("errors", result.errors)
    line.add("misses", min(result.misses, result.requests))
    line.add("ops_per_s", figure: result.rate)
    line.add(result.latencies)
    if result.reachedWriteLimit { line.add("stopped_by", "write limit") }
  }
}

extension ServerDriver.ServerMeasurement {
  /// Whether pauses of the machine could explain one of these percentiles.
  func isPaused(_ load: ServerLoad, at figures: [Metric]) -> Bool {
    let exposure = PauseExposure(
      lengths: (pauses ?? []).map { Double($0.length) }, duration: Double(result.nanoseconds),
      requests: Double(result.requests),
      inFlight: load.rate == nil ? Double(load.shape.connections * load.shape.depth) : nil)
    return figures.compactMap(\.slower).contains { slower in
      let value = Double(result.latencies.valueAtPercentile(100 - 100 * slower))
      return PauseExposure.explain([exposure], value, slower: slower)
    }
  }
}
