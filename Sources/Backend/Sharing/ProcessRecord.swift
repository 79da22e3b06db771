// Identifies a participant in reports. It never decides whether a process is alive, because a PID is ambiguous across
// PID namespaces.

import Glibc
import NeedletailSystem

/// Four words of shared memory: the PID, the inode of the PID namespace, and the 16 bytes of the command name.
struct ProcessRecord {
  let words: SharedWord

  var pid: Int32 { Int32(truncatingIfNeeded: words.relaxed) }

  /// False if `pid` belongs to another PID namespace than the caller's.
  var isLocal: Bool { (words + 1).relaxed == Self.namespace }

  /// Bytes that are not printable ASCII are shown as question marks.
  var command: String {
    withUnsafeBytes(of: SIMD2((words + 2).relaxed, (words + 3).relaxed)) { bytes in
      let name = bytes.prefix { $0 != 0 && $0 != UInt8(ascii: "\n") }
      return String(decoding: name.map { 0x20..<0x7F ~= $0 ? $0 : UInt8(ascii: "?") }, as: UTF8.self)
    }
  }

  func recordThisProcess() {
    var command = SIMD2<UInt64>.zero
    _ = withUnsafeMutableBytes(of: &command) { try? File<SystemError>("/proc/self/comm").read(into: $0) }
    for (i, word) in [UInt64(getpid()), Self.namespace, command.x, command.y].enumerated() {
      (words + i).relaxed = word
    }
  }

  private static var namespace: UInt64 {
    var status = stat()
    return stat("/proc/self/ns/pid", &status) == 0 ? UInt64(status.st_ino) : 0
  }
}
