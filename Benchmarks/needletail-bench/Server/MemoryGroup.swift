// A cgroup with a memory limit, which also bounds the page cache of its processes.
import Foundation

final class MemoryGroup {
  private let path: String
  private let interrupt: Int

  init(name: String, bytes: Int) throws {
    let root = "/sys/fs/cgroup"
    let isVersion2 = FileManager.default.fileExists(atPath: root + "/cgroup.controllers")
    if isVersion2 { _ = Self.write("+memory", to: root + "/cgroup.subtree_control") }
    let path = "\(root)\(isVersion2 ? "" : "/memory")/needletail-bench-\(getpid())-\(name)"
    self.path = path
    interrupt = Interrupt.add { Self.remove(path) }
    let limit = path + (isVersion2 ? "/memory.max" : "/memory.limit_in_bytes")
    guard mkdir(path, 0o755) == 0, Self.write("\(bytes)", to: limit) else {
      throw BenchError("cannot create the cgroup \(path): \(String(cString: strerror(errno))); 'memory' needs root")
    }
  }

  deinit {
    Interrupt.cancel(interrupt)
    Self.remove(path)
  }

  /// Runs the command that follows inside the group.
  var launcher: [String] { ["sh", "-c", "echo $$ > \"$0\" && exec \"$@\"", path + "/cgroup.procs"] }

  /// Only an empty group can be removed.
  private static func remove(_ path: String) {
    let processes = (try? String(contentsOfFile: path + "/cgroup.procs", encoding: .utf8)) ?? ""
    for process in processes.split(separator: "\n").compactMap({ Int32($0) }) where process > 0 {
      kill(process, SIGKILL)
    }
    for _ in 0..<200 {
      guard rmdir(path) != 0, errno == EBUSY else { return }
      usleep(10_000)
    }
  }

  private static func write(_ text: String, to path: String) -> Bool {
    let descriptor = open(path, O_WRONLY | O_CLOEXEC)
    guard descriptor >= 0 else { return false }
    defer { close(descriptor) }
    return Glibc.write(descriptor, text, text.utf8.count) > 0
  }
}
