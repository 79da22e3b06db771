// Lists a WAL directory.
import Glibc

/// The names in an open directory stream, without "." and "..". Closes the stream.
func readNames(_ stream: OpaquePointer, of directory: String) throws(WALError) -> [String] {
  defer { closedir(stream) }
  var names: [String] = []
  while true {
    errno = 0
    guard let entry = readdir(stream) else {
      if errno != 0 { throw .failed("readdir", directory, errno) }
      return names
    }
    let name = withUnsafeBytes(of: &entry.pointee.d_name) { bytes in
      String(decoding: bytes.prefix { $0 != 0 }, as: UTF8.self)
    }
    if name != "." && name != ".." { names.append(name) }
  }
}
