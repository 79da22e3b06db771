// YCSB on a server, for a number of operations: a connection for each client, with one request in flight.

extension YCSBTarget {
  package static func server(_ server: ServerCluster, pinned: String, monitor: PauseMonitor?) -> YCSBTarget {
    let driver = ServerDriver(records: Record.count, monitor: monitor)
    let options = server.setup.server
    return YCSBTarget(
      label: server.label,
      configuration: server.configuration + (options.tls || server.setup.hasCertificateFlags ? "; TLS; " : "; ")
        + pinned,
      canScan: !server.name.isRedis,
      load: { records, numbers in
        var rest = numbers
        _ = try driver.run(server, LoadShape(connections: 16, depth: 16)) { _ in
          rest.popFirst().map { ServerOperation(test: .put, id: records.id($0)) }
        }
      },
      run: { run in
        var clients = run.clients
        var remaining = clients.map { _ in run.operations / clients.count }
        let measurement = try driver.run(server, LoadShape(connections: clients.count, depth: 1)) { connection in
          guard remaining[connection] > 0 else { return nil }
          remaining[connection] -= 1
          return ServerOperation(clients[connection].next())
        }
        return YCSBResult(measurement, inserted: Int(clients.map(\.inserted).min() ?? 0))
      },
      close: { server.stop() }, reads: server.name.isEtcdCompatible ? options.reads.rawValue : nil)
  }
}

extension YCSBResult {
  fileprivate init(_ measurement: ServerDriver.ServerMeasurement, inserted: Int) {
    self.init()
    (operations, rate, checksum) = (measurement.result.requests, measurement.result.rate, measurement.result.checksum)
    (self.inserted, server) = (inserted, measurement)
    for step in YCSBStep.allCases {
      (latencies[step], counts[step]) = (measurement.result[step]?.latencies, measurement.result[step]?.requests)
    }
  }
}
