// Runs a child process and waits for it.

import CChildren
import Glibc
import NeedletailMessages

enum ChildProcess {
  /// A child's failure: the message as Go words it, and the exit status that a shell would report.
  struct ChildFailure: Error {
    let why: String
    var status = ExitStatus.failure
  }

  /// Runs the command `words` with additional environment variables. The child inherits the standard streams. Returns
  /// nil on success.
  static func run(_ words: [[UInt8]], variables: [[UInt8]]) -> ChildFailure? {
    let child: pid_t
    do { child = try start(words, variables: variables, deathSignal: 0) } catch { return error }
    var status: Int32 = 0
    while waitpid(child, &status, 0) < 0 {
      guard errno == EINTR else { return ChildFailure(why: "wait: \(systemMessage(errno).lowercased())") }
    }
    return failure(ofWaitStatus: status)
  }

  /// Unless `deathSignal` is 0, the child receives it when the calling thread ends.
  static func start(_ words: [[UInt8]], variables: [[UInt8]], deathSignal: Int32) throws(ChildFailure) -> pid_t {
    var inherited: [[UInt8]] = []
    var entry = environ
    while let text = entry.pointee {
      inherited.append([UInt8](UnsafeRawBufferPointer(start: text, count: strlen(text))))
      entry += 1
    }
    var child: pid_t = 0
    let code = withStrings(words) { arguments in
      withStrings(merge(variables, into: inherited)) { environment in
        words.isEmpty ? ENOENT : nt_spawn(&child, arguments, environment, deathSignal)
      }
    }
    if code == ENOENT {
      throw ChildFailure(why: "exec: \(quoted(words.first ?? [])): executable file not found in $PATH")
    }
    guard code == 0 else { throw ChildFailure(why: "fork/exec: \(systemMessage(code).lowercased())") }
    return child
  }

  static func failure(ofWaitStatus status: Int32) -> ChildFailure? {
    let signal = status & 0x7f
    if signal != 0 {
      return ChildFailure(why: "signal: \(String(cString: strsignal(signal)).lowercased())", status: 128 + signal)
    }
    let exit = status >> 8 & 0xff
    return exit == 0 ? nil : ChildFailure(why: "exit status \(exit)", status: exit)
  }

  /// Each `NAME=value` of `variables` replaces the inherited ones of that name, as in Go. `getenv` would find the first.
  static func merge(_ variables: [[UInt8]], into inherited: [[UInt8]]) -> [[UInt8]] {
    func name(_ variable: [UInt8]) -> ArraySlice<UInt8> { variable.prefix { $0 != UInt8(ascii: "=") } }
    let names = Set(variables.map(name))
    return inherited.filter { !names.contains(name($0)) } + variables
  }

  /// Quotes bytes like Go's %q.
  static func quoted(_ bytes: [UInt8]) -> String { String(building: { $0.appendQuoted(bytes) }) }

  private static func withStrings<R>(
    _ strings: [[UInt8]], _ body: (UnsafeMutablePointer<UnsafeMutablePointer<CChar>?>) -> R
  ) -> R {
    var list = strings.map { strdup($0.map(CChar.init(truncatingIfNeeded:)) + [0]) } + [nil]
    defer { for copy in list { free(copy) } }
    return body(&list)
  }
}
