// make-mirror: copies keys to another cluster, then replicates their changes continuously.

import NeedletailClient

extension Command {
  static let makeMirror = Command(
    words: ["make-mirror"], usage: "DESTINATION", summary: "Makes a mirror at the destination etcd cluster",
    details: """
      DESTINATION lists the endpoints of another cluster. The command copies all keys at one revision, then replays
      each transaction in order until it is stopped. It prints the number of changes every 30 seconds.
      Keys that exist only at the destination are retained. Leases are not mirrored.
      The global TLS flags also apply to the destination, unless --dest-cacert or --dest-cert is given.
      """,
    flags: [
      Flag(.prefix, value: "PREFIX", "mirror only keys that begin with PREFIX"),
      Flag(.destPrefix, value: "PREFIX", "replace --prefix with this prefix at the destination"),
      Flag(.noDestPrefix, "remove --prefix from the keys at the destination"),
      Flag(.rev, value: "REVISION", "skip the initial copy, and mirror changes from this revision"),
      Flag(.maxTxnOps, value: "N", "maximum operations in a transaction; 0 is no limit (default: 128)"),
      Flag(.destUser, value: "NAME[:PASSWORD]", "user at the destination; --user applies only to the source"),
      Flag(.destPassword, value: "PASSWORD", "password at the destination; --dest-user is then only the name"),
      Flag(.destCacert, value: "FILE", "CA certificates that verify the destination; enables TLS"),
      Flag(.destCert, value: "FILE", "client certificate for the destination"),
      Flag(.destKey, value: "FILE", "private key of --dest-cert"),
      Flag(.destInsecureTransport, "use plaintext if DESTINATION has no scheme (default: as for the source)"),
    ]
  ) { line throws(Failure) in
    let mirror = try Mirror(line)
    try mirror.run(from: try line.number(.rev) ?? 0)
  }
}

/// One thread alternates between reading the source and writing the destination.
private final class Mirror {
  private let source: BlockingClient
  private let destination: TransactionWriter
  private let prefix: [UInt8]
  private let newPrefix: [UInt8]
  private var waiting: [WatchEvent] = []
  private var failure: Failure?

  init(_ line: ParsedLine) throws(Failure) {
    guard line.arguments.count == 1 else { throw .arguments("make-mirror takes one destination argument") }
    let options = try GlobalOptions(line)
    let operations = try line.number(.maxTxnOps) ?? Int64(TransactionWriter.defaultOperationsMax)
    guard operations >= 0 else { throw .badFlag(.maxTxnOps, line.bytes(.maxTxnOps) ?? [], "must not be negative") }
    prefix = line.bytes(.prefix) ?? []
    let given = line.bytes(.destPrefix) ?? []
    guard given.isEmpty || !line.isOn(.noDestPrefix) else {
      throw .arguments("`--dest-prefix` and `--no-dest-prefix` cannot be set at the same time, choose one")
    }
    newPrefix = given.isEmpty && !line.isOn(.noDestPrefix) ? prefix : given
    let security = try options.security.forDestination(line)
    let identity = try Caller.identity(line, user: .destUser, password: .destPassword)
    do {
      let others = try Endpoint.list(String(decoding: line.arguments[0], as: UTF8.self))
      source = options.makeClient()
      destination = TransactionWriter(
        options.makeClient(of: others, as: identity, security),
        operationsMax: operations == 0 ? .max : Int(clamping: operations), limits: options.limits, adapts: false)
    } catch { throw .client(error) }
  }

  func run(from revision: Int64) throws(Failure) {
    var next = revision
    if next == 0 { next = try copyAll() }
    var request = WatchRequest(.prefix(prefix))
    request.startRevision = next
    let session = WatchSession(source.dispatcher)
    let watch = session.watch(request) { [unowned self] response in
      waiting += response.events
    } ended: { [unowned self] error in
      failure = .client(error)
    }
    defer { session.cancel(watch) }
    var report = Instant.now + .seconds(30)
    while true {
      try apply()
      if let failure { throw failure }
      if report <= .now {
        StandardOutput.write("\(destination.confirmed)\n")
        guard StandardOutput.flush() else { throw .reported(status: ExitStatus.io) }
        report = .now + .seconds(30)
      }
      source.dispatcher.step(until: report)
    }
  }

  /// Copies all key-value pairs at one revision, and returns the next revision.
  private func copyAll() throws(Failure) -> Int64 {
    var trouble: Failure?
    let whole: RangeResponse?
    do {
      whole = try source.readRange(RangeRequest(.prefix(prefix))) { pairs in
        do throws(Failure) {
          try commit(pairs.map { .put(PutRequest(key: renamed($0.key), value: $0.value)) })
          return true
        } catch {
          trouble = error
          return false
        }
      }
    } catch { throw .client(error) }
    if let trouble { throw trouble }
    return (whole?.header.revision ?? 0) + 1
  }

  /// Applies the buffered events. Each revision gets its own transactions, because one cannot change a key twice.
  private func apply() throws(Failure) {
    let events = waiting
    waiting = []
    for events in events.split(whereAdjacent: { $0.kv.modRevision != $1.kv.modRevision }) {
      try commit(
        events.map { event in
          let key = renamed(event.kv.key)
          return event.kind == .put
            ? .put(PutRequest(key: key, value: event.kv.value)) : .deleteRange(DeleteRangeRequest(.key(key)))
        })
    }
  }

  private func commit(_ operations: [TxnOperation]) throws(Failure) {
    do {
      for operation in operations { try destination.add(operation) }
      try destination.flush()
    } catch { throw .client(error) }
  }

  private func renamed(_ key: [UInt8]) -> [UInt8] { newPrefix + key.dropFirst(prefix.count) }
}

extension Array {
  /// Splits the array between each two adjacent elements for which `differ` is true.
  fileprivate func split(whereAdjacent differ: (Element, Element) -> Bool) -> [ArraySlice<Element>] {
    var runs: [ArraySlice<Element>] = []
    var start = startIndex
    for at in indices where at + 1 == endIndex || differ(self[at], self[at + 1]) {
      runs.append(self[start...at])
      start = at + 1
    }
    return runs
  }
}
