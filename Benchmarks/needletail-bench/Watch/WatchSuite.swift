// One measurement of watch fan-out, and its result line.

/// The assignment of watchers to keys.
enum WatchLayout: String, CaseIterable {
  /// All watch one key, so each put causes one event per watcher.
  case one
  /// Each watches its own key, so each put causes one event.
  case spread
}

struct Fanout {
  let layout: WatchLayout
  let watchers: Int
  let connections: Int
  /// The maximum number of puts whose events have not all arrived.
  let window: Int

  var name: String { "\(layout.rawValue) \(watchers)" }
}

extension Matrix.Load {
  var fanouts: [Fanout] {
    let shapes = connections.flatMap { connections in (depth ?? [4]).map { (connections, $0) } }
    return layouts.flatMap { layout in
      watchers.flatMap { count in
        shapes.map { Fanout(layout: layout, watchers: count, connections: min($0, count), window: $1) }
      }
    }
  }
}

struct WatchSuite {
  let seconds: Double
  let pinned: String
  let output: Output

  func measure(_ server: ServerProcess, _ setup: Setup<ServerName>, _ fanout: Fanout, _ repetition: Int) throws {
    let result: WatchResult
    let used: UInt64
    do {
      let load = try WatchLoad(
        port: server.port, layout: fanout.layout, watchers: fanout.watchers, connections: fanout.connections,
        window: fanout.window, valueBytes: Record.valueLength)
      _ = try load.run(nanoseconds: UInt64(seconds * 1e8))
      let before = try server.cpuNanoseconds()
      result = try load.run(nanoseconds: UInt64(seconds * 1e9))
      used = try server.cpuNanoseconds() - before
    } catch {
      throw BenchError("watch, \(fanout.name): \(error)\n\(server.logTail)")
    }
    let rate = Double(result.events) * 1e9 / Double(result.nanoseconds)
    let cost = result.events == 0 ? 0 : Double(used) / 1e3 / Double(result.events)
    let putCost = Double(used) / 1e3 / Double(max(1, result.puts))
    var line = describe(setup, fanout)
    line.add("rep", repetition)
    line.add("puts", result.puts)
    line.add("events", result.events)
    line.add("events_per_s", figure: rate)
    line.add("ops_per_s", figure: rate)
    line.add("errors", 0)
    line.add(result.latencies, microseconds: true)
    line.add("server_cpu_us_per_event", figure: cost)
    line.add("server_cpu_us_per_put", figure: putCost)
    line.add("config", server.name.configuration + "; " + pinned)
    try output.result(line)
    output.progress(
      padded("\(repetition) \(fanout.name) ", -20) + padded(setup.label, -16) + padded(readable(rate), 10)
        + " events/s   \(result.latencies.summary)   server CPU "
        + "\(JSONLine.figure((cost * 1000).rounded() / 1000)) µs per event, \(JSONLine.figure(putCost.rounded())) µs per put"
    )
  }

  private func describe(_ setup: Setup<ServerName>, _ fanout: Fanout) -> JSONLine {
    var line = JSONLine(suite: "watch", setup)
    line.add("test", fanout.layout.rawValue)
    // The number of keys that are written.
    line.add("n", fanout.layout == .one ? 1 : max(1, fanout.watchers))
    line.add("watchers", fanout.watchers)
    line.add("connections", fanout.connections)
    line.add("window", fanout.window)
    line.add("value_bytes", Record.valueLength)
    return line
  }
}
