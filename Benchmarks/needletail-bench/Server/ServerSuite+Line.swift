// The result line of one measurement of a server. docs/measure/benchmarks.md describes its fields.
import Histogram

extension JSONLine {
  /// The fields that name a server's configuration.
  init(suite: String, _ setup: Setup<ServerName>) {
    self.init()
    add("suite", suite)
    add("server", setup.base.rawValue)
    add("label", setup.label)
    add("flags", setup.words.joined(separator: " "))
    add("face", setup.base.face)
    if let memory = setup.server.memory { add("memory", memory) }
  }
}

extension ServerSuite {
  func line(
    _ load: ServerLoad, _ server: any MeasuredServer, _ repetition: Int, _ driven: ServerDriver.Driven, cost: Double
  ) -> JSONLine {
    var line = JSONLine(suite: "server", server.setup)
    describe(server.setup, &line)
    describe(load, &line)
    line.add("rep", repetition)
    line.add("tries", driven.tries)
    describe(driven.result, &line)
    if let interval = load.interval { line.add("intervals", series(driven.result, interval, of: load.seconds)) }
    line.add("server_cpu_us_per_request", figure: cost)
    line.add("server_cpu", figure: driven.usage.serverShare)
    line.add("client_cpu", figure: driven.usage.clientShare)
    line.add("client_bound", driven.isClientBound)
    line.add("foreign_cpu", figure: driven.usage.foreign)
    if let written = driven.written { line.add("written_beside", written) }
    if let footprint = server.footprint {
      line.add(memory: footprint)
      if load.isCold { line.add("disk_bytes_read", footprint.diskBytesRead) }
    }
    if let restart = driven.restart_ns { line.add("restart_ms", figure: Double(restart) / 1e6) }
    line.add("config", "\(server.configuration); \(server.setup.server.reads) reads; \(pinned)")
    return line
  }

  private func describe(_ setup: Setup<ServerName>, _ line: inout JSONLine) {
    let options = setup.server
    if options.isTarget {
      line.add("target", options.target.map(\.description).joined(separator: ","))
    } else {
      line.add("members", options.members)
      line.add("endpoint", options.endpoint.rawValue)
    }
    line.add("tls", options.tls)
    line.add("auth", options.auth)
    if setup.base.isEtcdCompatible { line.add("reads", options.reads.rawValue) }
  }

  private func describe(_ load: ServerLoad, _ line: inout JSONLine) {
    line.add("test", load.testName)
    line.add("data", dataset.sourceName)
    line.add("shape", Record.shape.rawValue)
    line.add("connections", load.shape.connections)
    line.add("depth", load.shape.depth)
    line.add("key_bytes", Record.table?.meanKeyLength ?? Record.keyLength)
    line.add("value_bytes", figure: Record.isKnown ? Double(Record.table?.meanValueLength ?? Record.valueLength) : .nan)
    line.add("n", Int(driver.records))
    if let limit = load.workload.limit { line.add("limit", limit) }
    line.add("distribution", load.workload.distribution.rawValue)
    line.add("client_threads", load.clientThreads)
    line.add("cache", load.isCold ? "cold" : "warm")
    line.add("loop", load.rate == nil ? "closed" : "open")
    if let target = load.rate { line.add("target_per_s", figure: target) }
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
      line.add("unanswered", open.unanswered)
      line.add("saturated", open.isSaturated)
      line.add("late_hdr", open.late.encoded)
    }
    line.add("requests", result.requests)
    line.add("errors", result.errors)
    line.add("requests_per_s", figure: result.rate)
    line.add("ops_per_s", figure: result.rate)
    line.add(result.latencies, microseconds: true)
    if result.reachedWriteLimit { line.add("stopped_by", "write limit") }
  }

  /// A closed loop sends nothing during a stall, so its last intervals may be empty.
  private func series(_ result: LoadResult, _ interval: Double, of seconds: Double) -> [JSONLine] {
    (0..<max(result.intervals.count, Int((seconds / interval - 1e-9).rounded(.up)))).map { index in
      let part = index < result.intervals.count ? result.intervals[index] : LoadResult.Interval()
      let latencies = part.latencies
      var line = JSONLine()
      line.add("start_s", figure: Double(index) * interval)
      line.add("requests", Int(latencies.totalCount))
      line.add("errors", part.errors)
      let values = [latencies.valueAtPercentile(50), latencies.valueAtPercentile(99), latencies.max]
      for (name, value) in zip(["p50_ns", "p99_ns", "max_ns"], values) {
        line.add(name, figure: latencies.totalCount == 0 ? .nan : Double(value))
      }
      return line
    }
  }
}
