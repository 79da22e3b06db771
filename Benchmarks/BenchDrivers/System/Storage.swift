// The file system and the device that hold a directory.
import Foundation

package struct Storage {
  package let filesystem: String
  package let device: String?

  /// The directory need not exist yet.
  package init(of directory: String) {
    var url = URL(fileURLWithPath: directory).standardizedFileURL
    while access(url.path, F_OK) != 0, url.pathComponents.count > 1 { url.deleteLastPathComponent() }
    // The mount table comes first, because statfs does not distinguish ext2, ext3 and ext4.
    let mount = Machine.output("findmnt", ["-nrv", "-o", "FSTYPE,SOURCE", "-T", url.path])?.split(separator: "\n").last
    let words = mount?.split(separator: " ").map(String.init) ?? []
    filesystem = words.first ?? Machine.output("stat", ["-f", "-c", "%T", url.path]) ?? "unknown"
    device = words.dropFirst().first { $0.hasPrefix("/dev/") }
  }
}
