import Foundation
import Glibc

extension FileManager {
  /// Copies a file, or a directory of files, that a server is writing. Each copy holds the contents at the time of
  /// reading. `copyItem` never returns if a file shrinks meanwhile.
  package func copyLive(_ path: String, to copy: String) throws {
    var isFolder: ObjCBool = false
    guard fileExists(atPath: path, isDirectory: &isFolder) else { throw CocoaError(.fileReadNoSuchFile) }
    guard isFolder.boolValue else { return try copyBytes(path, to: copy) }
    try createDirectory(atPath: copy, withIntermediateDirectories: false)
    for name in try contentsOfDirectory(atPath: path) { try copyLive("\(path)/\(name)", to: "\(copy)/\(name)") }
  }

  private func copyBytes(_ path: String, to copy: String) throws {
    let source = open(path, O_RDONLY | O_CLOEXEC)
    guard source >= 0 else { throw CocoaError(errno == ENOENT ? .fileReadNoSuchFile : .fileReadUnknown) }
    defer { close(source) }
    let target = open(copy, O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, 0o600)
    guard target >= 0 else { throw CocoaError(.fileWriteUnknown) }
    defer { close(target) }
    var bytes = [UInt8](repeating: 0, count: 1 << 20)
    while true {
      let count = read(source, &bytes, bytes.count)
      guard count >= 0, write(target, bytes, count) == count else { throw CocoaError(.fileWriteUnknown) }
      if count == 0 { return }
    }
  }
}
