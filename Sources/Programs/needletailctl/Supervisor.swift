// The process that runs the program of `lock`, and stops it with all its descendants when the lock is lost.
//
// It is a process of its own so that it outlives a needletailctl that is killed or stopped: a parent-death signal reaches only the
// program itself. A process group would reach the descendants, but would take the terminal's input and Ctrl-C from them.
import CChildren
import Glibc
import NeedletailClient
import Synchronization

struct Supervisor: Sendable {
  /// The lock is lost, or needletailctl has died: SIGTERM at once, and SIGKILL after `grace`.
  private static let lossSignal = SIGUSR1
  /// SIGTERM alone. The lock is held until all have exited.
  private static let stopSignal = SIGUSR2
  private static let grace = Duration.seconds(2)

  private let process: pid_t
  /// Carries the program's environment variables, separated by zero bytes.
  private let input: Int32
  /// When the lock's lease may expire. Both processes share this memory.
  nonisolated(unsafe) private let expiry_ns: UnsafeMutablePointer<Atomic<Int64>>

  /// Call on the main thread, before any other thread exists.
  init(_ program: [[UInt8]]) throws(Failure) {
    let shared = mmap(nil, 8, PROT_READ | PROT_WRITE, MAP_SHARED | MAP_ANONYMOUS, -1, 0)
    guard let shared, shared != MAP_FAILED else { throw .message("fork/exec: out of memory") }
    expiry_ns = shared.bindMemory(to: Atomic<Int64>.self, capacity: 1)
    expiry_ns.initialize(to: Atomic(.max))
    var (ends, all, before) = ([Int32](repeating: -1, count: 2), sigset_t(), sigset_t())
    // If the shell has left SIGCHLD ignored, no exit status would be kept.
    signal(SIGCHLD, SIG_DFL)
    sigfillset(&all)
    pthread_sigmask(SIG_BLOCK, &all, &before)
    let isConnected = socketpair(AF_UNIX, Int32(SOCK_STREAM.rawValue | SOCK_CLOEXEC.rawValue), 0, &ends) == 0
    (process, input) = (isConnected ? nt_fork_supervisor("lock-supervisor", Self.lossSignal) : -1, ends[1])
    guard process >= 0 else { throw .message("fork/exec: \(systemMessage(errno).lowercased())") }
    close(ends[process == 0 ? 1 : 0])
    if process == 0 { _exit(supervise(program, input: ends[0])) }
    pthread_sigmask(SIG_SETMASK, &before, nil)
  }

  /// Starts the program. If this is never called, the supervisor exits with its parent.
  func start(variables: [[UInt8]]) {
    let bytes = Array(variables.joined(separator: [0]))
    send(input, bytes, bytes.count, Int32(MSG_NOSIGNAL))
    close(input)
  }

  /// The supervisor then stops the program by itself.
  var expiry: Instant {
    get { Instant(nanoseconds: expiry_ns.pointee.load(ordering: .relaxed)) }
    nonmutating set { expiry_ns.pointee.store(newValue.nanoseconds, ordering: .relaxed) }
  }

  func reportLoss() { kill(process, Self.lossSignal) }

  func stop() { kill(process, Self.stopSignal) }

  /// Nil while the supervisor runs. It has printed the program's failure, if there was one.
  func exitStatus() -> Int32? {
    var status: Int32 = 0
    guard waitpid(process, &status, WNOHANG) != 0 else { return nil }
    return ChildProcess.failure(ofWaitStatus: status)?.status ?? 0
  }

  // MARK: The supervisor's process

  /// All signals are blocked here. The terminal sends its own to the program directly.
  private func supervise(_ program: [[UInt8]], input: Int32) -> Int32 {
    guard let variables = try? InputFile.readAll(input).split(separator: 0), !variables.isEmpty else { return 1 }
    let failure: ChildProcess.ChildFailure?
    do {
      let child = try ChildProcess.start(program, variables: variables.map(Array.init), deathSignal: SIGKILL)
      // The program stays in needletailctl's process group. Killing that group must not end the supervisor. Another
      // group of the same session would not do: the program's exit could then orphan its group, which would get SIGHUP.
      setsid()
      failure = wait(for: child)
    } catch {
      failure = error
    }
    if let failure { printError("Error: \(failure.why)") }
    return failure?.status ?? 0
  }

  /// A program that ends by itself may leave processes behind. One that is stopped or killed leaves none.
  private func wait(for child: pid_t) -> ChildProcess.ChildFailure? {
    var signals = sigset_t()
    for number in [SIGCHLD, Self.lossSignal, Self.stopSignal] { sigaddset(&signals, number) }
    var (childStatus, isStopping, lostAt) = (Int32?.none, false, Instant?.none)
    while true {
      let pause_ns = lostAt == nil ? max(0, expiry.nanoseconds - Instant.now.nanoseconds) : 50_000_000
      var pause = timespec(tv_sec: Int(pause_ns / 1_000_000_000), tv_nsec: Int(pause_ns % 1_000_000_000))
      let number = sigtimedwait(&signals, nil, &pause)
      let running = childStatus == nil ? child : nil
      if number == Self.lossSignal || expiry <= .now { lostAt = lostAt ?? .now }
      if lostAt != nil || number == Self.stopSignal, !exchange(&isStopping, with: true) {
        Self.signalAll(SIGTERM, child: running)
      }
      if let lostAt, lostAt + Self.grace <= .now { Self.signalAll(SIGKILL, child: running) }
      var (status, exited): (Int32, pid_t) = (0, 0)
      repeat {
        exited = waitpid(-1, &status, WNOHANG)
        if exited == child { childStatus = status }
      } while exited > 0
      guard let childStatus else { continue }
      let wasKilled = childStatus & 0x7f != 0
      if exited < 0 || !(isStopping || wasKilled) { return ChildProcess.failure(ofWaitStatus: childStatus) }
      if !isStopping { lostAt = .now }
    }
  }

  /// Parents come first, so that none replaces a child that has just been stopped. Without /proc, only `child` is found.
  private static func signalAll(_ number: Int32, child: pid_t?) {
    let children = childrenByParent()
    var generation = children[getpid()] ?? child.map { [$0] } ?? []
    while !generation.isEmpty {
      for process in generation { kill(process, number) }
      generation = generation.flatMap { children[$0] ?? [] }
    }
  }

  private static func childrenByParent() -> [pid_t: [pid_t]] {
    // The /proc of another PID namespace would name the wrong processes.
    guard resolvedPath("/proc/self") == "/proc/\(getpid())" else { return [:] }
    var children: [pid_t: [pid_t]] = [:]
    for process in ((try? File<SystemError>.names(in: "/proc")) ?? []).compactMap({ pid_t($0) }) {
      // "PID (NAME) STATE PARENT ...", where the name may contain anything.
      let line = (try? File<SystemError>("/proc/\(process)/stat").read(4096)) ?? []
      let fields = line.split(separator: UInt8(ascii: ")")).last?.split(separator: UInt8(ascii: " ")) ?? []
      guard fields.count > 1, let parent = pid_t(String(decoding: fields[1], as: UTF8.self)) else { continue }
      children[parent, default: []].append(process)
    }
    return children
  }
}
