// One measurement of watch fan-out, and its result line.

/// The assignment of watchers to keys.
package enum WatchLayout: String, CaseIterable {
  /// All watch one key, so each put causes one event per watcher.
  case one
  /// Each watches its own key, so each put causes one event.
  case spread
}

package struct Fanout {
  let layout: WatchLayout
  package let watchers: Int
  package let connections: Int
  /// The maximum number of puts whose events have not all arrived.
  let window: Int

  package init(layout: WatchLayout, watchers: Int, connections: Int, window: Int) {
    (self.layout, self.watchers, self.connections, self.window) = (layout, watchers, connections, window)
  }

  package var name: String { "\(layout.rawValue) \(watchers)" }
}

extension Fanout {
  package func measure(_ server: ServerProcess, seconds: Double) throws -> Trial.Attempt {
    let load = try WatchLoad(
      port: server.port, layout: layout, watchers: watchers, connections: connections, window: window,
      valueBytes: Record.valueLength)
    _ = try load.run(nanoseconds: UInt64(seconds * 1e8))
    let before = try server.cpuNanoseconds()
    let result = try load.run(nanoseconds: UInt64(seconds * 1e9))
    let used = try server.cpuNanoseconds() - before
    let rate = Double(result.events) * 1e9 / Double(result.nanoseconds)
    let cost = result.events == 0 ? 0 : Double(used) / 1e3 / Double(result.events)
    let putCost = Double(used) / 1e3 / Double(max(1, result.puts))
    var line = JSONLine()
    line.add("puts", result.puts)
    line.add("events", result.events)
    line.add("ops_per_s", figure: rate)
    line.add("errors", 0)
    line.add(result.latencies)
    line.add("server_cpu_us_per_event", figure: cost)
    line.add("server_cpu_us_per_put", figure: putCost)
    return Trial.Attempt(
      fields: line,
      text: padded(readable(rate), 10)
        + " events/s   \(result.latencies.summary)   server CPU "
        + "\(JSONLine.figure((cost * 1000).rounded() / 1000)) µs per event, \(JSONLine.figure(putCost.rounded())) µs per put"
    )
  }

  package func describe(_ line: inout JSONLine) {
    line.add("test", layout.rawValue)
    // The number of keys that are written.
    line.add("n", layout == .one ? 1 : max(1, watchers))
    line.add("watchers", watchers)
    line.add("connections", connections)
    line.add("window", window)
    line.add("value_bytes", Record.valueLength)
  }
}
