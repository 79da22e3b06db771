// `needletail cluster`: runs a test cluster in one terminal. Each member is a child process, and its log lines are
// prefixed with its name. A member that exits is restarted after a delay, so that the user can watch the others
// continue without it.
import Glibc
import NeedletailSystem

package struct LocalCluster {
  private struct Member {
    let name: String
    let words: [String]
    var process: pid_t = 0
    var output: Int32 = -1
    /// Output after the last complete line.
    var rest: [UInt8] = []
    /// The time of the next restart, in milliseconds. It is 0 while the member runs.
    var startDue_ms: UInt64 = 0
  }

  package static let command = DatabaseCommand(
    name: "cluster", usage: "[--members N] [--dir DIR] [--port PORT] [-- FLAG …]",
    summary: "Starts a test cluster on this machine.",
    details: """
      All members run in this terminal until you press Ctrl-C. Their data stays in DIR, so the same command resumes the
      cluster. A member that exits is restarted after five seconds. Server flags after -- are passed to every member.
      """,
    flags: [.members, .dir, .port]
  ) { line throws(DatabaseCommand.Failure) in
    func number(_ flag: Flag, _ range: ClosedRange<Int>) throws(DatabaseCommand.Failure) -> Int {
      let text = line[flag] ?? flag.standard
      guard let value = Int(text), range.contains(value) else {
        throw .usage("--\(flag.name) takes a number from \(range.lowerBound) to \(range.upperBound), not '\(text)'")
      }
      return value
    }
    let count = try number(.members, 1...9)
    let port = try number(.port, 1...65_000)
    var trial = LocalCluster(count, port, line[.dir] ?? Flag.dir.standard, line.arguments)
    trial.run()
  }

  private static let pause_ms: UInt64 = 5_000
  private var members: [Member] = []
  private let endpoints: String

  private init(_ count: Int, _ port: Int, _ directory: String, _ flags: [String]) {
    let names = (1...count).map { "m\($0)" }
    func url(_ place: Int, _ offset: Int) -> String { "http://127.0.0.1:\(port + 10 * place + offset)" }
    let cluster = names.indices.map { "\(names[$0])=\(url($0, 1))" }.joined(separator: ",")
    endpoints = names.indices.map { "127.0.0.1:\(port + 10 * $0)" }.joined(separator: ",")
    members = names.indices.map { place in
      let words = [
        "/proc/self/exe", "--name", names[place], "--data-dir", "\(directory)/\(names[place])",
        "--listen-client-urls", url(place, 0), "--advertise-client-urls", url(place, 0),
        "--listen-peer-urls", url(place, 1), "--initial-advertise-peer-urls", url(place, 1), "--initial-cluster",
        cluster,
      ]
      return Member(name: names[place], words: words + flags)
    }
  }

  /// Runs until a termination signal has arrived and all members have exited.
  private mutating func run() {
    var signals = sigset_t()
    sigemptyset(&signals)
    for signal in [SIGINT, SIGTERM, SIGHUP] { sigaddset(&signals, signal) }
    sigprocmask(SIG_BLOCK, &signals, nil)
    say("try it: needletailctl --endpoints=\(endpoints) member list")
    for place in members.indices { start(place) }
    var isEnding = false
    while true {
      forward()
      collect(isEnding)
      if !isEnding, hasSignal(signals) {
        isEnding = true
        for member in members where member.process > 0 { kill(member.process, SIGTERM) }
      }
      if isEnding, members.allSatisfy({ $0.process == 0 }) { return }
    }
  }

  private func hasSignal(_ wanted: sigset_t) -> Bool {
    var pending = sigset_t()
    sigpending(&pending)
    return [SIGINT, SIGTERM, SIGHUP].contains { sigismember(&pending, $0) == 1 }
  }

  private func say(_ text: String, of name: String = "cluster") {
    try? File<SystemError>.standardOutput.write("\(name.padded(to: 7)) | \(text)\n".utf8)
  }

  private mutating func start(_ place: Int) {
    var ends: [Int32] = [-1, -1]
    guard pipe(&ends) == 0 else { return say("cannot create a pipe: \(systemMessage(errno))") }
    defer { close(ends[1]) }
    for end in ends { _ = fcntl(end, F_SETFD, FD_CLOEXEC) }
    var actions = posix_spawn_file_actions_t()
    posix_spawn_file_actions_init(&actions)
    defer { posix_spawn_file_actions_destroy(&actions) }
    posix_spawn_file_actions_adddup2(&actions, ends[1], STDOUT_FILENO)
    posix_spawn_file_actions_adddup2(&actions, ends[1], STDERR_FILENO)
    // Use a separate process group, so that Ctrl-C reaches only this process, which then stops the members.
    var attributes = posix_spawnattr_t()
    posix_spawnattr_init(&attributes)
    defer { posix_spawnattr_destroy(&attributes) }
    var none = sigset_t()
    sigemptyset(&none)
    posix_spawnattr_setsigmask(&attributes, &none)
    posix_spawnattr_setpgroup(&attributes, 0)
    posix_spawnattr_setflags(&attributes, Int16(POSIX_SPAWN_SETSIGMASK | POSIX_SPAWN_SETPGROUP))
    var words = members[place].words.map { strdup($0) } + [nil]
    defer { for word in words { free(word) } }
    var process: pid_t = 0
    let code = posix_spawn(&process, "/proc/self/exe", &actions, &attributes, &words, environ)
    guard code == 0 else {
      close(ends[0])
      return say("\(members[place].name) can't be started: \(systemMessage(code))")
    }
    members[place].startDue_ms = 0
    members[place].process = process
    members[place].output = ends[0]
    say("\(members[place].name) is process \(process)")
  }

  /// Forwards the members' output line by line.
  private mutating func forward() {
    var descriptors = members.map { pollfd(fd: $0.output, events: Int16(POLLIN), revents: 0) }
    _ = poll(&descriptors, nfds_t(descriptors.count), 200)
    for (place, descriptor) in descriptors.enumerated() where descriptor.revents != 0 {
      var bytes = [UInt8](repeating: 0, count: 1 << 16)
      let count = read(members[place].output, &bytes, bytes.count)
      guard count > 0 else {
        close(members[place].output)
        members[place].output = -1
        continue
      }
      members[place].rest += bytes[..<count]
      while let end = members[place].rest.firstIndex(of: UInt8(ascii: "\n")) {
        say(String(decoding: members[place].rest[..<end], as: UTF8.self), of: members[place].name)
        members[place].rest.removeFirst(end + 1)
      }
    }
  }

  /// Reaps the members that have exited, and restarts those that are due.
  private mutating func collect(_ isEnding: Bool) {
    let now_ms = monotonicNanoseconds() / 1_000_000
    for place in members.indices {
      let member = members[place]
      var status: Int32 = 0
      if member.process > 0, waitpid(member.process, &status, WNOHANG) == member.process {
        members[place].process = 0
        members[place].startDue_ms = now_ms + LocalCluster.pause_ms
        let how = status & 0x7f == 0 ? "with status \(status >> 8 & 0xff)" : "on signal \(status & 0x7f)"
        say(
          "\(member.name) exited \(how)" + (isEnding ? "" : "; restarting in \(LocalCluster.pause_ms / 1000) s")
        )
      }
      if !isEnding, member.process == 0, member.startDue_ms > 0, member.startDue_ms <= now_ms { start(place) }
    }
  }
}

extension Flag {
  fileprivate static let members = Flag("members", standard: "3", "number of members, 1 to 9")
  fileprivate static let dir = Flag("dir", standard: "./cluster.needletail", "parent of the members' data directories")
  fileprivate static let port = Flag(
    "port", standard: "2379",
    "first client port; each further member adds 10, and a peer port is the client port + 1")
}
