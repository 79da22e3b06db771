// The control groups (cgroups) of this process, which hold the limits of containers and services.

import Glibc

package struct ControlGroup: Equatable {
  package let folder: String
  /// True for cgroup v2, which has one hierarchy for all controllers and different file names.
  package let isUnified: Bool

  /// The process's group for a controller such as "memory", followed by its ancestors, whose limits also apply.
  package static func all(of controller: String) -> [ControlGroup] {
    text("/proc/self/cgroup").map { all(of: controller, in: $0) } ?? []
  }

  /// `list` is the content of /proc/self/cgroup, in version 2 ("0::/path") or version 1 ("4:memory:/path").
  package static func all(of controller: String, in list: String) -> [ControlGroup] {
    var found: [ControlGroup] = []
    for line in list.split(separator: "\n") {
      let parts = line.split(separator: ":", maxSplits: 2, omittingEmptySubsequences: false)
      guard parts.count == 3 else { continue }
      let isUnified = parts[1].isEmpty
      guard isUnified || parts[1].split(separator: ",").contains(Substring(controller)) else { continue }
      let root = isUnified ? "/sys/fs/cgroup" : "/sys/fs/cgroup/" + controller
      let path = parts[2].split(separator: "/")
      for depth in (0...path.count).reversed() {
        let folder = ([root] + path.prefix(depth).map(String.init)).joined(separator: "/")
        found.append(ControlGroup(folder: folder, isUnified: isUnified))
      }
    }
    return found
  }

  /// The content of a short file, without its final newline.
  package static func text(_ path: String) -> String? {
    let descriptor = open(path, O_RDONLY | O_CLOEXEC)
    guard descriptor >= 0 else { return nil }
    defer { close(descriptor) }
    var bytes = [UInt8](repeating: 0, count: 8192)
    let count = read(descriptor, &bytes, bytes.count)
    guard count > 0 else { return nil }
    return String(decoding: bytes[..<(bytes[count - 1] == 10 ? count - 1 : count)], as: UTF8.self)
  }
}
