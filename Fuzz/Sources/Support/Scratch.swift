// The temporary files of this process. They are in memory unless TMPDIR is set, because syncs would dominate the run.

import Glibc

enum Scratch {
  private static let root: String = {
    let parent = getenv("TMPDIR").map { String(cString: $0) } ?? (access("/dev/shm", W_OK) == 0 ? "/dev/shm" : "/tmp")
    var template = Array("\(parent)/needletail-fuzz-XXXXXX".utf8CString)
    guard mkdtemp(&template) != nil else { fatalError("cannot create a directory in \(parent): errno \(errno)") }
    atexit { Scratch.remove(Scratch.root) }
    return String(decoding: template.dropLast().map { UInt8(bitPattern: $0) }, as: UTF8.self)
  }()

  static func path(_ name: String) -> String { "\(root)/\(name)" }

  /// Creates the directory and returns its path.
  static func directory(_ name: String) -> String {
    precondition(mkdir(path(name), 0o700) == 0, "cannot create \(path(name)): errno \(errno)")
    return path(name)
  }

  /// Replaces the file's contents.
  static func write(_ bytes: [UInt8], to path: String) {
    let file = open(path, O_CREAT | O_TRUNC | O_WRONLY | O_CLOEXEC, 0o600)
    defer { close(file) }
    precondition(Glibc.write(file, bytes, bytes.count) == bytes.count, "cannot write \(path): errno \(errno)")
  }

  /// Removes a file, or a directory with its contents.
  static func remove(_ path: String) {
    guard unlink(path) != 0, let listing = opendir(path) else { return }
    while let entry = readdir(listing) {
      let name = withUnsafeBytes(of: entry.pointee.d_name) { String(decoding: $0.prefix { $0 != 0 }, as: UTF8.self) }
      if name != ".", name != ".." { remove("\(path)/\(name)") }
    }
    closedir(listing)
    rmdir(path)
  }
}
