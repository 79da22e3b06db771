// What reaches the disk that a folder is on, by whomever it is written.
import Foundation
import Glibc

struct Device {
  private let statistics: String

  /// Nil where the folder's file system has no device of its own.
  init?(of folder: String) {
    var status = stat()
    guard stat(folder, &status) == 0 else { return nil }
    // As glibc packs them; its macros don't reach Swift.
    let number = UInt64(status.st_dev)
    let major = number >> 8 & 0xfff | number >> 32 & ~0xfff
    let minor = number & 0xff | number >> 12 & ~0xff
    statistics = "/sys/dev/block/\(major):\(minor)/stat"
    guard writtenBytes != nil else { return nil }
  }

  /// Since the machine was started.
  var writtenBytes: Int? {
    // read I/Os, merges, sectors, ticks; write I/Os, merges, sectors. A sector is 512 bytes here, whatever the disk's are.
    let fields = (try? String(contentsOfFile: statistics, encoding: .utf8))?.split { $0.isWhitespace } ?? []
    return fields.count > 6 ? Int(fields[6]).map { $0 * 512 } : nil
  }
}

/// Writes the dirty pages of all files below the directory. `evicts` then drops the files from the page cache; mapped pages stay.
func syncFiles(below folder: String, evicts: Bool = false) {
  for name in FileManager.default.subpaths(atPath: folder) ?? [] {
    let descriptor = open(folder + "/" + name, O_RDONLY | O_CLOEXEC | O_NONBLOCK)
    guard descriptor >= 0 else { continue }
    fsync(descriptor)
    if evicts { posix_fadvise(descriptor, 0, 0, POSIX_FADV_DONTNEED) }
    close(descriptor)
  }
}
