// The kernel's version and a file's file system, for behaviour that no system call reports.

import CNeedletail
import Glibc

struct KernelVersion: Comparable {
  let major: Int
  let minor: Int

  init(_ major: Int, _ minor: Int) { (self.major, self.minor) = (major, minor) }

  /// Parses the start of a release such as "6.1.0-28-amd64". Any other text counts as the oldest version.
  init(release: UnsafePointer<CChar>) {
    var end: UnsafeMutablePointer<CChar>?
    let major = strtol(release, &end, 10)
    if let end, end.pointee == UInt8(ascii: ".") { self.init(major, strtol(end + 1, nil, 10)) } else { self.init(0, 0) }
  }

  static let running: KernelVersion = {
    var names = utsname()
    uname(&names)
    return withUnsafePointer(to: names.release) {
      KernelVersion(release: UnsafeRawPointer($0).assumingMemoryBound(to: CChar.self))
    }
  }()

  static func < (left: Self, right: Self) -> Bool { (left.major, left.minor) < (right.major, right.minor) }
}

/// The raw values are those of `statfs`.
enum FileSystem: UInt32 {
  /// Also ext2 and ext3.
  case ext4 = 0xEF53
  case xfs = 0x5846_5342
  case tmpfs = 0x0102_1994
  case overlay = 0x794C_7630
  case other = 0

  init(of descriptor: Int32) { self = Self(rawValue: nt_file_system(descriptor)) ?? .other }

  /// Whether overwriting allocated blocks never needs new space. On XFS, a plain `cp` makes two files share their
  /// blocks until one is written.
  var overwritesInPlace: Bool { self == .ext4 }
}
