// The header line of every result file: the machine, its kernel, and this binary's commit and compiler.
import Foundation
import NeedletailCommit
import Synchronization

package enum Machine {
  package static func describe(suite: String, directory: String) -> JSONLine {
    var line = JSONLine()
    line.add("suite", suite)
    line.add("date", ISO8601DateFormatter().string(from: Date()))
    line.add("cpu", field("/proc/cpuinfo", "model name") ?? field("/proc/cpuinfo", "CPU part") ?? "unknown")
    // A hash distinguishes machines without revealing their IDs.
    line.add("host", sha256("/etc/machine-id").map { String($0.prefix(12)) } ?? "unknown")
    line.add("args", argumentsWithoutPassword.dropFirst().joined(separator: " "))
    line.add("cores", ProcessInfo.processInfo.activeProcessorCount)
    line.add("memory_bytes", Int(ProcessInfo.processInfo.physicalMemory))
    line.add("kernel", contents("/proc/sys/kernel/osrelease") ?? "unknown")
    line.add("filesystem", Storage(of: directory).filesystem)
    line.add("huge_pages", contents("/sys/kernel/mm/transparent_hugepage/enabled") ?? "unknown")
    line.add("commit", buildCommit())
    line.add("program_sha256", Binary.own.flatMap { sha256($0.path) } ?? "unknown")
    line.add("compiler", Binary.own?.compiler ?? Binary.compilerRelease)
    #if DEBUG
      line.add("build", "debug")
    #else
      line.add("build", "release")
    #endif
    line.add("load_average", contents("/proc/loadavg") ?? "unknown")
    return line
  }

  /// The commit that a needletail binary prints with `--version`, or `unknown` if it prints none.
  static func commit(of path: String) -> String {
    let prefix = "Git SHA: "
    let line = output(path, ["--version"])?.split(separator: "\n").first { $0.hasPrefix(prefix) }
    return line.map { String($0.dropFirst(prefix.count)) } ?? "unknown"
  }

  /// By path. A binary takes a third of a second to hash, and many configurations share one.
  private static let hashes = Mutex<[String: String]>([:])

  package static func sha256(_ path: String) -> String? {
    if let known = hashes.withLock({ $0[path] }) { return known }
    let hash = output("sha256sum", ["--", path]).flatMap { $0.split(separator: " ").first.map(String.init) }
    hashes.withLock { $0[path] = hash }
    return hash
  }

  private static func contents(_ path: String) -> String? {
    (try? String(contentsOfFile: path, encoding: .utf8))?.trimmingCharacters(in: .whitespacesAndNewlines)
  }

  private static func field(_ path: String, _ name: String) -> String? {
    for line in (contents(path) ?? "").split(separator: "\n") where line.hasPrefix(name) {
      if let colon = line.firstIndex(of: ":") {
        return line[line.index(after: colon)...].trimmingCharacters(in: .whitespaces)
      }
    }
    return nil
  }

  /// Standard output of a program, or `nil` when it cannot run, fails or prints nothing.
  package static func output(_ program: String, _ arguments: [String]) -> String? {
    let process = Process()
    process.executableURL = URL(fileURLWithPath: "/usr/bin/env")
    process.arguments = [program] + arguments
    let pipe = Pipe()
    process.standardOutput = pipe
    process.standardError = FileHandle.nullDevice
    guard (try? process.run()) != nil else { return nil }
    let data = pipe.fileHandleForReading.readDataToEndOfFile()
    process.waitUntilExit()
    guard process.terminationStatus == 0 else { return nil }
    let text = String(decoding: data, as: UTF8.self).trimmingCharacters(in: .whitespacesAndNewlines)
    return text.isEmpty ? nil : text
  }
}

/// The command line without the password of `--user`.
package var argumentsWithoutPassword: [String] {
  zip([""] + CommandLine.arguments, CommandLine.arguments).map { before, word in
    before == "--user" || word.hasPrefix("--user=") ? String(word.prefix { $0 != ":" }) : word
  }
}
