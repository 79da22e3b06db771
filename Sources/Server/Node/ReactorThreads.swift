// Binds the client sockets, and starts and stops the reactor threads.
import CNeedletail
import Glibc
import Logging
import NeedletailFrontend
import NeedletailMember
import NeedletailServices
import NeedletailSystem
import NeedletailTransport

/// Routes responses and stream messages to their reactors.
package final class ReactorSink: ReplySink {
  private let group: ReactorGroup

  package init(_ group: ReactorGroup) { self.group = group }

  package func reply(to address: ReplyAddress, status: UInt32, body: UnsafeRawBufferPointer) {
    group.reply(to: address, status: status, body: body)
  }

  package func reply(_ responses: [Applier.Response]) {
    // One bit per reactor. There are at most 64.
    var asleep: UInt64 = 0
    for response in responses where group.leave(response.address, status: response.status, body: response.body) {
      asleep |= 1 << UInt64(response.address.reactor % 64)
    }
    for reactor in 0..<group.count where asleep >> UInt64(reactor % 64) & 1 == 1 { group.mailbox(reactor).wake() }
  }

  package var bufferBytesMax: Int { group.memory.bytesMax }
  package var isMemoryShort: Bool { group.memory.isExhausted }
  package var isBehind: Bool { group.memory.inTransit > group.count << 20 }
  package func charge(_ bytes: Int) { group.memory.add(bytes) }

  package func replyCharged(to address: ReplyAddress, body: UnsafeRawBufferPointer) {
    group.replyCharged(to: address, body: body)
  }

  package func deliver(_ delivery: StreamDelivery, to reactor: UInt16) {
    group.mailbox(Int(reactor)).deliver(delivery)
  }
}

package struct ReactorOptions: Sendable {
  package var kind = ReactorKind.auto
  package var count = 1
  package var addresses: [ListenAddress] = []
  /// The TLS configuration of each address, by index. A nil or missing entry means plaintext.
  package var security: [ListenerSecurity?] = []
  package var limits = ReactorLimits()

  package init() {}
}

/// Sendable: one thread starts and stops it. The monitor guards the state that reactors report.
package final class ReactorThreads: @unchecked Sendable {
  private let options: ReactorOptions
  private let group: ReactorGroup
  private let logger: Logger
  private let monitor = Monitor()
  private var threads: [Thread] = []
  private var listeners: [Int32]
  /// The configured addresses, with port 0 replaced by the assigned port.
  package private(set) var addresses: [ListenAddress] = []
  /// The transport of each reactor, in the order in which they started.
  private var transports: [String] = []
  private var startFailure: ServerError?
  /// The limits of each reactor. Set by `start` before any reactor runs.
  private var limits = ReactorLimits()

  /// Binds the addresses. Clients cannot connect before `start`.
  package init(_ options: ReactorOptions, group: ReactorGroup, logger: Logger) throws(ServerError) {
    self.options = options
    self.group = group
    self.logger = logger
    listeners = []
    for (index, address) in options.addresses.enumerated() {
      do {
        let descriptors = try ReactorThreads.take(address)
        if index < options.security.count, let security = options.security[index] {
          for descriptor in descriptors { group.secure?.add(descriptor, security) }
        }
        listeners += descriptors
        addresses.append(address.resolved(descriptors))
      } catch {
        giveUp()
        throw .listen(error)
      }
    }
  }

  /// Retries briefly on EADDRINUSE. The kernel releases a killed server's port slightly after the process exits, and an
  /// immediate restart must not fail for that.
  private static func take(_ address: ListenAddress) throws(ReactorError) -> [Int32] {
    for _ in 0..<20 {
      do throws(ReactorError) { return try address.listen(backlog: -1) } catch {
        guard error.code == EADDRINUSE else { throw error }
        usleep(25_000)
      }
    }
    return try address.listen(backlog: -1)
  }

  /// Releases the addresses without serving.
  package func giveUp() {
    for listener in listeners { Glibc.close(listener) }
    for address in addresses { address.cleanUp() }
    listeners = []
  }

  /// The ports that TCP listeners got, for addresses with port 0.
  package var ports: [Int] { listeners.map { Int(nt_local_port($0)) }.filter { $0 > 0 } }

  /// The maximum number of concurrent client connections. Valid after `start`.
  package var connectionsMax: Int { limits.connections * group.count }

  /// Starts all reactors, waits until they serve, and returns their transports. `failed` is called if a reactor exits
  /// other than through `stop`.
  package func start(
    _ context: FrontendContext, metrics: [ThreadMetrics], failed: @escaping @Sendable (String) -> Void
  ) throws(ServerError) -> [String] {
    for listener in listeners where listen(listener, 1024) != 0 {
      throw .listen(ReactorError(call: "listen on a client address", code: errno))
    }
    limits = DescriptorBudget(reactors: group.count).share(options.limits, reactors: group.count)
    for index in 0..<group.count {
      let mine = index == 0 ? listeners : []
      do {
        threads.append(try Thread("reactor-\(index)") { self.run(index, mine, context, metrics[index], failed) })
      } catch {
        throw .thread(error)
      }
    }
    let count = group.count
    monitor.locked {
      while transports.count < count, startFailure == nil { monitor.wait() }
    }
    if let startFailure { throw startFailure }
    return transports
  }

  private func run(
    _ index: Int, _ listeners: [Int32], _ context: FrontendContext, _ metrics: ThreadMetrics,
    _ failed: @Sendable (String) -> Void
  ) {
    do throws(ReactorError) {
      try Router.serve(
        context, metrics: metrics, kind: options.kind, group: group, index: index, listeners: listeners, limits: limits
      ) { transport in
        monitor.locked {
          transports.append(transport)
          monitor.signal()
        }
      }
    } catch {
      let isStarting = monitor.locked {
        let isStarting = transports.count < group.count
        if isStarting { startFailure = .listen(error) }
        monitor.signal()
        return isStarting
      }
      if !isStarting { failed("reactor \(index): \(error)") }
    }
  }

  /// Stops accepting, gives the requests in flight `within_ms` to finish, and joins the threads. The node must keep
  /// responding to writes meanwhile.
  package func stop(within_ms: Int32) {
    group.stop(within_ms: within_ms)
    for thread in threads { thread.join() }
    for address in options.addresses { address.cleanUp() }
  }
}
