// Lists and changes directories. Every change is durable on return.

import Glibc

extension File {
  /// The names in a directory, without "." and "..". With `descriptor`, that directory is open already.
  package static func names(in path: String, openAs descriptor: Int32? = nil) throws(Failure) -> [String] {
    // The stream needs a position of its own.
    let own = openat(descriptor ?? AT_FDCWD, (descriptor == nil ? path : ".").systemBytes, O_DIRECTORY | O_CLOEXEC)
    guard own >= 0, let stream = fdopendir(own) else {
      defer { if own >= 0 { close(own) } }
      throw failure("open", path)
    }
    defer { closedir(stream) }
    var names: [String] = []
    while true {
      errno = 0
      guard let entry = readdir(stream) else { break }
      // An entry is only as long as its name, so the whole `d_name` array must not be copied.
      let start = UnsafeRawPointer(entry) + (MemoryLayout<dirent>.offset(of: \.d_name) ?? 0)
      names.append(String(systemPath: start.assumingMemoryBound(to: CChar.self)))
    }
    guard errno == 0 else { throw failure("read", path) }
    return names.filter { $0 != "." && $0 != ".." }
  }

  /// Syncs the directory that holds `path`, so that a change of that name survives a power failure.
  package static func syncName(of path: String, calls: FileCalls = FileCalls()) throws(Failure) {
    try File(parentDirectory(of: path), O_RDONLY | O_DIRECTORY, calls: calls).sync()
  }

  /// Creates a directory and its missing ancestors, for this user only. Succeeds if the directory exists.
  package static func makeDirectory(_ path: String) throws(Failure) {
    var made = mkdir(path.systemBytes, 0o700)
    if made != 0, errno == ENOENT, case let parent = parentDirectory(of: path), parent != path, parent != "." {
      try makeDirectory(parent)
      made = mkdir(path.systemBytes, 0o700)
    }
    let code = errno
    if made == 0 { return try syncName(of: path) }
    guard code == EEXIST, isDirectory(path) else {
      throw failure("create directory", path, code == EEXIST ? ENOTDIR : code)
    }
  }

  /// Renames a synced file, and replaces any at `path`.
  package static func move(_ source: String, to path: String, calls: FileCalls = FileCalls()) throws(Failure) {
    guard calls.rename(source, path) == 0 else { throw failure("rename", source) }
    try syncName(of: path, calls: calls)
  }

  /// Replaces a small file atomically.
  package static func replace(_ path: String, with bytes: [UInt8], calls: FileCalls = FileCalls()) throws(Failure) {
    // One that a crash has left could have another mode, or be a link.
    _ = calls.unlink(path + ".tmp")
    let file = try File(path + ".tmp", O_WRONLY | O_CREAT | O_EXCL, calls: calls)
    try file.write(bytes)
    try file.sync()
    try move(file.path, to: path, calls: calls)
  }

  /// Syncs and renames a complete file. Fails with EEXIST instead of replacing a file that has appeared meanwhile.
  package static func publish(_ source: String, as path: String) throws(Failure) {
    try File(source).sync()
    if linkat(AT_FDCWD, source.systemBytes, AT_FDCWD, path.systemBytes, AT_SYMLINK_FOLLOW) == 0 {
      unlink(source.systemBytes)
      return try syncName(of: path)
    }
    // FAT, SMB and many FUSE file systems have no hard links. There, only the next check protects another file.
    guard [EPERM, ENOTSUP, ENOSYS].contains(errno) else { throw failure("create", path) }
    var status = stat()
    guard lstat(path.systemBytes, &status) != 0 else { throw failure("create", path, EEXIST) }
    try move(source, to: path)
  }
}
