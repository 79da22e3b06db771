// Counts the bytes that all processes write to the block device of a directory.
import Foundation
import Glibc

struct Device {
  private let statistics: CounterFile

  /// Nil if the directory's file system has no block device.
  init?(of folder: String) {
    var status = stat()
    guard stat(folder, &status) == 0 else { return nil }
    // Decode dev_t as glibc does. Its macros are not imported into Swift.
    let number = UInt64(status.st_dev)
    let major = number >> 8 & 0xfff | number >> 32 & ~0xfff
    let minor = number & 0xff | number >> 12 & ~0xff
    guard let statistics = CounterFile("/sys/dev/block/\(major):\(minor)/stat"), statistics[6] != nil else {
      return nil
    }
    self.statistics = statistics
  }

  /// The total since boot.
  var writtenBytes: Int? {
    // The fields are read I/Os, merges, sectors, ticks, then write I/Os, merges, sectors. A sector is always 512 bytes
    // here.
    statistics[6].map { $0 * 512 }
  }
}

/// Syncs all files below the directory. `evicts` then drops them from the page cache, except for mapped pages.
package func syncFiles(below folder: String, evicts: Bool = false) {
  for name in FileManager.default.subpaths(atPath: folder) ?? [] {
    let descriptor = open(folder + "/" + name, O_RDONLY | O_CLOEXEC | O_NONBLOCK)
    guard descriptor >= 0 else { continue }
    fsync(descriptor)
    if evicts { posix_fadvise(descriptor, 0, 0, POSIX_FADV_DONTNEED) }
    close(descriptor)
  }
}

/// Evicts files that this process has open. The kernel keeps mapped pages, so they leave the page tables first.
func evictOpenFiles(below folder: String) {
  let path = URL(fileURLWithPath: folder).resolvingSymlinksInPath().path
  let maps = (try? FileHandle(forReadingAtPath: "/proc/self/maps")?.readToEnd()) ?? Data()
  for line in String(decoding: maps, as: UTF8.self).split(separator: "\n") where line.contains(" \(path)/") {
    let words = line.split(separator: " ")
    let bounds = words[0].split(separator: "-").compactMap { Int($0, radix: 16) }
    // A private mapping would lose its changes.
    guard words[1].hasSuffix("s"), bounds.count == 2 else { continue }
    madvise(UnsafeMutableRawPointer(bitPattern: bounds[0]), bounds[1] - bounds[0], MADV_DONTNEED)
  }
  // The kernel also keeps the pages of a read-ahead that is in flight, and offers no way to wait for it.
  usleep(20_000)
  syncFiles(below: folder, evicts: true)
}
