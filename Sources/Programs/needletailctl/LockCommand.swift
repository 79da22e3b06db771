// lock and elect: hold a lock or leadership until this process is interrupted or its child exits.

import Glibc
import NeedletailClient
import NeedletailSystem

extension Command {
  static let lock = Command(
    words: ["lock"], usage: "NAME [PROGRAM ARGUMENT…]", summary: "Acquires a named lock",
    details: """
      Waits for the lock, prints its key, and holds it until SIGINT or SIGTERM. With PROGRAM, holds the lock while the
      program runs and exits with the program's status. The program receives the environment variables ETCD_LOCK_KEY
      and ETCD_LOCK_REV. Put -- before a program that has flags:
        needletailctl lock NAME -- sh -c 'echo "$ETCD_LOCK_KEY"'

      If the lock is lost or needletailctl is killed, the program and its descendants get SIGTERM, and SIGKILL two
      seconds later. The lock counts as lost when its key is deleted, or when no renewal is confirmed within the TTL.
      On SIGTERM, needletailctl passes that signal on, and holds the lock until all of them have exited.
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
    let supervisor = program.isEmpty ? nil : try Supervisor(program)
    let runner = try Runner(line)
    defer { runner.client.close() }
    let (session, lock, held) = try runner.run { (client) throws(ClientError) in
      let session = try await Session(client, ttl: ttl) { supervisor?.expiry = $0 }
      let lock = try await NeedletailClient.Lock.acquire(String(decoding: name, as: UTF8.self), session)
      return (session, lock, try await client.range(RangeRequest(.key(lock.key))))
    }
    guard !held.kvs.isEmpty else { throw .message("lock lost on init") }
    var status: Int32 = 0
    if let supervisor {
      supervisor.start(variables: [
        Array("ETCD_LOCK_KEY=".utf8) + lock.key, Array("ETCD_LOCK_REV=\(held.header.revision)".utf8),
      ])
      status = try wait(for: supervisor, holding: lock, runner)
    } else {
      runner.output.range(held)
      StandardOutput.flush()
      guard try runner.isInterrupted(before: lock.waitForLoss) else { throw .message("session expired") }
    }
    try runner.run(isCancellable: false) { _ throws(ClientError) in
      try await lock.release()
      try await session.close()
    }
    if status != 0 { throw .reported(status: status) }
  }

  /// Returns the program's exit status.
  private static func wait(for supervisor: Supervisor, holding lock: NeedletailClient.Lock, _ runner: Runner)
    throws(Failure) -> Int32
  {
    let isLost = Guarded(false)
    let watch = Task {
      await lock.waitForLoss()
      guard !Task.isCancelled else { return }
      isLost.withLock { $0 = true }
      kill(getpid(), Runner.wakeSignal)
    }
    defer { watch.cancel() }
    while true {
      let hasLost = isLost.withLock { $0 } || supervisor.expiry <= .now
      if let status = supervisor.exitStatus() {
        guard hasLost else { return status }
        throw .message("the lock was lost, so the program was stopped")
      }
      if hasLost { supervisor.reportLoss() }
      if runner.nextSignal() == SIGTERM { supervisor.stop() }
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
      return try observe(name, Runner(line))
    }
    guard let proposal else { throw .arguments("no proposal argument but -l not set") }
    let runner = try Runner(line)
    defer { runner.client.close() }
    let (session, election, held) = try runner.run { (client) throws(ClientError) in
      let session = try await Session(client)
      let election = try await Election.campaign(name, value: proposal, session)
      return (session, election, try await client.range(RangeRequest(.key(election.key))))
    }
    runner.output.range(held)
    StandardOutput.flush()
    guard try runner.isInterrupted(before: session.waitUntilOver) else { throw .message("elect: session expired") }
    try runner.run(isCancellable: false) { _ throws(ClientError) in
      try await election.resign()
      try await session.close()
    }
  }

  private static func observe(_ name: String, _ runner: Runner) throws(Failure) {
    defer { runner.client.close() }
    let isInterrupted = try runner.run { (client) throws(ClientError) in
      do {
        for try await leader in Election.observe(name, client) {
          runner.output.range(leader)
          StandardOutput.flush()
        }
      } catch let error as ClientError {
        throw error
      } catch {
        return true
      }
      return Task.isCancelled
    }
    guard isInterrupted else { throw .message("elect: observer lost") }
  }
}

/// Runs a client's asynchronous calls from the main thread, which receives the signals meanwhile.
private struct Runner: Sendable {
  /// With which a task wakes the main thread.
  static let wakeSignal = SIGUSR1

  let client: Client
  let output: KeyValueOutput
  private var signals = sigset_t()

  init(_ line: ParsedLine) throws(Failure) {
    let options = try GlobalOptions(line)
    if options.format == .table { throw KeyValueOutput.noTable }
    // Threads created later inherit this mask, so only `nextSignal` receives these signals.
    for signal in [SIGINT, SIGTERM, SIGCHLD, Self.wakeSignal] { sigaddset(&signals, signal) }
    pthread_sigmask(SIG_BLOCK, &signals, nil)
    do {
      client = try Client(
        endpoints: options.endpoints, timeout: options.commandTimeout, dialTimeout: options.dialTimeout)
    } catch {
      throw .client(error)
    }
    output = KeyValueOutput(format: options.format, hex: options.hex)
  }

  func nextSignal() -> Int32 { withUnsafePointer(to: signals) { sigwaitinfo($0, nil) } }

  /// Runs `body` in a task and waits for it. If it `isCancellable`, SIGINT and SIGTERM cancel the task.
  func run<Value: Sendable>(
    isCancellable: Bool = true, _ body: @escaping @Sendable (Client) async throws(ClientError) -> Value
  ) throws(Failure) -> Value {
    let outcome = Guarded<Result<Value, ClientError>?>(nil)
    let task = Task {
      let result: Result<Value, ClientError>
      do throws(ClientError) { result = .success(try await body(client)) } catch { result = .failure(error) }
      outcome.withLock { $0 = result }
      kill(getpid(), Self.wakeSignal)
    }
    while true {
      if let result = outcome.withLock({ $0 }) { return try result.mapError(Failure.client).get() }
      if [SIGINT, SIGTERM].contains(nextSignal()), isCancellable { task.cancel() }
    }
  }

  /// Whether SIGINT or SIGTERM has come before `wait` returned.
  func isInterrupted(before wait: @escaping @Sendable () async -> Void) throws(Failure) -> Bool {
    try run { _ in
      await wait()
      return Task.isCancelled
    }
  }
}
