// A cgroup with a memory limit, which also bounds the page cache of its processes.
import Foundation
import NeedletailSystem

/// A server did not start within its memory limit.
package struct OutOfMemory: Error, CustomStringConvertible {
  package let label: String
  package var description: String { "\(label) was killed for exceeding its memory limit" }

  package init(label: String) { self.label = label }
}

package final class MemoryGroup {
  private static let root = "/sys/fs/cgroup"
  private static let isVersion2 = FileManager.default.fileExists(atPath: root + "/cgroup.controllers")
  /// The group in which this process started.
  private static let home: String = {
    let lines = ((try? String(contentsOfFile: "/proc/self/cgroup", encoding: .utf8)) ?? "").split(separator: "\n")
    let own = lines.first { isVersion2 ? $0.hasPrefix("0::") : $0.contains(":memory:") }?.drop { $0 != "/" } ?? ""
    let mount = isVersion2 ? root : root + "/memory"
    // A container sees its own group at the mount point.
    return FileManager.default.fileExists(atPath: mount + own) ? mount + own : mount
  }()

  private let path: String
  private let interrupt: Int

  package init(name: String, bytes: Int) throws {
    if Self.isVersion2 { _ = Self.write("+memory", to: Self.root + "/cgroup.subtree_control") }
    // In cgroup v2, create the group under the root, because a group with processes cannot limit its children's memory.
    let path = "\(Self.isVersion2 ? Self.root : Self.home)/needletail-bench-\(getpid())-\(name)"
    self.path = path
    _ = Self.home
    interrupt = Interrupt.add { Self.remove(path) }
    let limit = path + (Self.isVersion2 ? "/memory.max" : "/memory.limit_in_bytes")
    guard mkdir(path, 0o755) == 0, Self.write("\(bytes)", to: limit) else {
      throw BenchError("cannot create the cgroup \(path): \(systemMessage(errno)); 'memory' needs root")
    }
  }

  deinit {
    Interrupt.cancel(interrupt)
    Self.remove(path)
  }

  /// Whether the kernel has killed a process for exceeding the limit.
  var hasKilled: Bool {
    let events = try? String(
      contentsOfFile: path + (Self.isVersion2 ? "/memory.events" : "/memory.oom_control"), encoding: .utf8)
    return events?.contains(/oom_kill [1-9]/) == true
  }

  /// Runs the command that follows inside the group.
  var launcher: [String] { ["sh", "-c", "echo $$ > \"$0\" && exec \"$@\"", path + "/cgroup.procs"] }

  /// Moves this process into the group until the group is released. Only memory that it touches from now on counts.
  package func join() throws {
    guard Self.write("\(getpid())", to: path + "/cgroup.procs") else {
      throw BenchError("cannot join the cgroup \(path): \(systemMessage(errno))")
    }
  }

  /// Removes the group, which must be emptied first: this process moves back to `home`, and all others are killed.
  private static func remove(_ path: String) {
    let processes = (try? String(contentsOfFile: path + "/cgroup.procs", encoding: .utf8)) ?? ""
    for process in processes.split(separator: "\n").compactMap({ Int32($0) }) where process > 0 {
      if process == getpid() { _ = write("\(process)", to: home + "/cgroup.procs") } else { kill(process, SIGKILL) }
    }
    for _ in 0..<200 {
      guard rmdir(path) != 0, errno == EBUSY else { return }
      usleep(10_000)
    }
  }

  private static func write(_ text: String, to path: String) -> Bool {
    (try? File<SystemError>(path, O_WRONLY).write(text.utf8)) != nil
  }
}
