// lock and elect: hold a lock or leadership until this process is interrupted or its child exits.

import Glibc
import NeedletailClient

extension Command {
  static let lock = Command(
    words: ["lock"], usage: "NAME [PROGRAM ARGUMENT…]", summary: "Acquires a named lock",
    details: """
      Waits for the lock, prints its key, and holds it until SIGINT or SIGTERM. With PROGRAM, holds the lock while the
      program runs and exits with the program's status. The program receives the environment variables ETCD_LOCK_KEY
      and ETCD_LOCK_REV. Put -- before a program that has flags:
        needletailctl lock NAME -- sh -c 'echo "$ETCD_LOCK_KEY"'
      """,
    flags: [Flag(.ttl, value: "SECONDS", "TTL of the lock's lease (default: 10)")]
  ) { line throws(Failure) in try LockCommand.lock(line) }

  static let elect = Command(
    words: ["elect"], usage: "NAME [PROPOSAL]", summary: "Observes and participates in leader election",
    details: "Waits for leadership, prints the leader key and the proposal, and leads until SIGINT or SIGTERM.",
    flags: [Flag(.listen, short: "l", "observation mode")]
  ) { line throws(Failure) in try LockCommand.elect(line) }
}

enum LockCommand {
  static func lock(_ line: ParsedLine) throws(Failure) {
    guard let name = line.arguments.first else {
      throw .arguments("lock takes a lock name argument and an optional command to execute")
    }
    let program = Array(line.arguments.dropFirst())
    let ttl = try line.number(.ttl) ?? 10
    try perform(line) { (client, output) throws(ClientError) in
      let session = try await Session(client, ttl: ttl)
      let lock = try await Lock.acquire(String(decoding: name, as: UTF8.self), session)
      let held = try await client.range(RangeRequest(.key(lock.key)))
      guard !held.kvs.isEmpty else { return .message("lock lost on init") }
      var failure: Failure?
      if program.isEmpty {
        output.range(held)
        StandardOutput.flush()
        await session.waitUntilOver()
        if !Task.isCancelled { failure = .message("session expired") }
      } else {
        let variables = [Array("ETCD_LOCK_KEY=".utf8) + lock.key, Array("ETCD_LOCK_REV=\(held.header.revision)".utf8)]
        failure = ChildProcess.run(program, variables: variables).map { .message($0.why, status: $0.status) }
      }
      try await finish { () throws(ClientError) in try await lock.release() }
      try await finish { () throws(ClientError) in try await session.close() }
      return failure
    }
  }

  static func elect(_ line: ParsedLine) throws(Failure) {
    guard let first = line.arguments.first, line.arguments.count <= 2 else {
      throw .arguments("elect takes one election name argument and an optional proposal argument")
    }
    let name = String(decoding: first, as: UTF8.self)
    let proposal = line.arguments.count == 2 ? line.arguments[1] : nil
    if line.isOn(.listen) {
      guard proposal == nil else { throw .arguments("proposal given but -l is set") }
      return try perform(line) { (client, output) throws(ClientError) in
        do {
          for try await leader in Election.observe(name, client) {
            output.range(leader)
            StandardOutput.flush()
          }
        } catch let error as ClientError {
          throw error
        } catch {
          return nil
        }
        return Task.isCancelled ? nil : .message("elect: observer lost")
      }
    }
    guard let proposal else { throw .arguments("no proposal argument but -l not set") }
    try perform(line) { (client, output) throws(ClientError) in
      let session = try await Session(client)
      let election = try await Election.campaign(name, value: proposal, session)
      output.range(try await client.range(RangeRequest(.key(election.key))))
      StandardOutput.flush()
      await session.waitUntilOver()
      guard Task.isCancelled else { return .message("elect: session expired") }
      try await finish { () throws(ClientError) in try await election.resign() }
      try await finish { () throws(ClientError) in try await session.close() }
      return nil
    }
  }

  /// Runs cleanup that must complete even if the task is cancelled.
  private static func finish(
    _ body: @escaping @Sendable () async throws(ClientError) -> Void
  ) async throws(ClientError) {
    let outcome = await Task.detached { () -> ClientError? in
      do throws(ClientError) {
        try await body()
        return nil
      } catch {
        return error
      }
    }.value
    if let outcome { throw outcome }
  }

  // MARK: Cancellation by signal

  private typealias Body = @Sendable (Client, KeyValueOutput) async throws(ClientError) -> Failure?

  /// The task's result. Sendable because it is written before SIGUSR1 is sent, and read after that signal is received.
  private final class Outcome: @unchecked Sendable {
    var failure: Failure?
  }

  /// Runs `body` in a task and waits for it. SIGINT and SIGTERM cancel the task.
  private static func perform(_ line: ParsedLine, _ body: @escaping Body) throws(Failure) {
    let options = try GlobalOptions(line)
    if options.format == .table { throw KeyValueOutput.noTable }
    // Threads created later inherit this mask, so only `sigwait` below receives these signals.
    var signals = sigset_t()
    sigemptyset(&signals)
    for signal in [SIGINT, SIGTERM, SIGUSR1] { sigaddset(&signals, signal) }
    pthread_sigmask(SIG_BLOCK, &signals, nil)
    let client: Client
    do {
      client = try Client(
        endpoints: options.endpoints, timeout: options.commandTimeout, dialTimeout: options.dialTimeout)
    } catch {
      throw .client(error)
    }
    let outcome = Outcome()
    let output = KeyValueOutput(format: options.format, hex: options.hex)
    let task = Task {
      do throws(ClientError) { outcome.failure = try await body(client, output) } catch {
        outcome.failure = .client(error)
      }
      kill(getpid(), SIGUSR1)
    }
    var signal: Int32 = 0
    while sigwait(&signals, &signal) == 0, signal != SIGUSR1 { task.cancel() }
    client.close()
    if let failure = outcome.failure { throw failure }
  }
}
