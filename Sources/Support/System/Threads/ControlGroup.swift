// The control groups (cgroups) of this process, which hold the limits of containers and services.

package struct ControlGroup: Equatable {
  package let folder: String
  /// True for cgroup v2, which has one hierarchy for all controllers and different file names.
  package let isUnified: Bool

  /// The process's group for a controller such as "memory", followed by its ancestors, whose limits also apply.
  package static func all(of controller: String) -> [ControlGroup] {
    shortText(at: "/proc/self/cgroup").map { all(of: controller, in: $0) } ?? []
  }

  /// `list` is the content of /proc/self/cgroup, in version 2 ("0::/path") or version 1 ("4:memory:/path").
  package static func all(of controller: String, in list: String) -> [ControlGroup] {
    var found: [ControlGroup] = []
    // Split bytes, not characters, which took a tenth of the time to open a database.
    for line in Array(list.utf8).split(separator: UInt8(ascii: "\n")) {
      let parts = line.split(separator: UInt8(ascii: ":"), maxSplits: 2, omittingEmptySubsequences: false)
      guard parts.count == 3 else { continue }
      let isUnified = parts[1].isEmpty
      let controllers = parts[1].split(separator: UInt8(ascii: ","))
      guard isUnified || controllers.contains(where: { $0.elementsEqual(controller.utf8) }) else { continue }
      var folders = [isUnified ? "/sys/fs/cgroup" : "/sys/fs/cgroup/" + controller]
      for name in parts[2].split(separator: UInt8(ascii: "/")) {
        folders.append(folders[folders.count - 1] + "/" + String(decoding: name, as: UTF8.self))
      }
      found += folders.reversed().map { ControlGroup(folder: $0, isUnified: isUnified) }
    }
    return found
  }
}
