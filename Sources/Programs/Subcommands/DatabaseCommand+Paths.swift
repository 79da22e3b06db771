// Finds the database file that a command's PATH means.

import Glibc
import NeedletailDumps

extension DatabaseCommand {
  /// The database file in a server's data directory or in a Python environment's directory. A file path is returned
  /// unchanged. The choice between the Python module's two names is that of python/needletail/_files.py.
  static func file(in path: String) throws(Failure) -> String {
    // Opening a pipe would wait for its other end.
    if let kind = status(of: path).map({ $0.st_mode & S_IFMT }), kind != S_IFREG, kind != S_IFDIR {
      throw .failed("\(path) is not a regular file")
    }
    guard isDirectory(path) else { return path }
    let (server, own, shared) = (path + "/member/db", path + "/data.ntdb", path + "/data.mdb")
    guard !isDirectory(path + "/member") else { return server }
    guard let second = status(of: shared) else { return status(of: own) == nil ? server : own }
    let start = start(of: shared)
    guard let first = status(of: own), first.st_size > 0 else {
      guard ForeignFormat.isLMDB(start: start) else { return shared }
      throw .failed(
        "\(shared) is an LMDB database. Load it with: mdb_dump \(path) | needletail db import FILE "
          + "(for named databases, add -a to mdb_dump)")
    }
    guard start.starts(with: "NEEDLETL".utf8), (first.st_dev, first.st_ino) != (second.st_dev, second.st_ino) else {
      return own
    }
    throw .failed("\(path) contains two Needletail databases, data.ntdb and data.mdb: name one of these files")
  }

  static func isDirectory(_ path: String) -> Bool { status(of: path).map { $0.st_mode & S_IFMT == S_IFDIR } ?? false }

  private static func status(of path: String) -> stat? {
    var status = stat()
    return stat(path, &status) == 0 ? status : nil
  }

  /// Empty if the file cannot be read, which opening it reports.
  private static func start(of file: String) -> [UInt8] {
    let descriptor = Glibc.open(file, O_RDONLY | O_CLOEXEC | O_NONBLOCK)
    guard descriptor >= 0 else { return [] }
    defer { close(descriptor) }
    var bytes = [UInt8](repeating: 0, count: ForeignFormat.signatureBytes)
    let count = pread(descriptor, &bytes, ForeignFormat.signatureBytes, 0)
    return Array(bytes.prefix(max(0, count)))
  }
}
