// Finds the database file that a command's PATH means.

import Glibc
import NeedletailSnapshot
import NeedletailSystem

extension DatabaseCommand {
  /// The database file in a server's data directory or in a Python environment's directory. A file path is returned
  /// unchanged. The choice between the Python module's two names is that of python/needletail/_files.py.
  static func file(in path: String) throws(Failure) -> String {
    // Opening a pipe would wait for its other end.
    if let kind = fileStatus(path).map({ $0.st_mode & S_IFMT }), kind != S_IFREG, kind != S_IFDIR {
      throw .failed("\(path) is not a regular file")
    }
    guard isDirectory(path) else { return path }
    let (server, own, shared) = (path + "/member/db", path + "/data.ntdb", path + "/data.mdb")
    guard !isDirectory(path + "/member") else { return server }
    guard let second = fileStatus(shared) else { return fileStatus(own) == nil ? server : own }
    // If the file cannot be read, opening it reports that.
    let start = (try? File<Failure>(shared, O_RDONLY | O_NONBLOCK).read(DatabaseSignature.startBytes)) ?? []
    guard let first = fileStatus(own), first.st_size > 0 else {
      guard DatabaseSignature.isLMDB(start) else { return shared }
      throw .failed(
        "\(shared) is an LMDB database. Load it with: mdb_dump \(path) | needletail db import FILE "
          + "(for named databases, add -a to mdb_dump)")
    }
    guard start.starts(with: "NEEDLETL".utf8), (first.st_dev, first.st_ino) != (second.st_dev, second.st_ino) else {
      return own
    }
    throw .failed("\(path) contains two Needletail databases, data.ntdb and data.mdb: name one of these files")
  }
}
