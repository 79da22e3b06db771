// Cleans a path with repeated slashes or dot segments. Like any Go server, etcd redirects to the clean path.

enum CleanPath {
  /// Nil if the path is already clean.
  static func of(_ path: UnsafeRawBufferPointer) -> String? {
    guard hasUncleanSegment(path) else { return nil }
    var parts: [Substring] = []
    let text = String(decoding: path, as: UTF8.self)
    for part in text.split(separator: "/") where part != "." {
      if part == ".." { _ = parts.popLast() } else { parts.append(part) }
    }
    let end = text.hasSuffix("/") && !parts.isEmpty ? "/" : ""
    return "/" + parts.joined(separator: "/") + end
  }

  /// Whether the path has a "." or ".." segment, or an empty one before its end.
  private static func hasUncleanSegment(_ path: UnsafeRawBufferPointer) -> Bool {
    guard path.first == UInt8(ascii: "/") else { return false }
    var start = 1
    while start < path.count {
      let end = path.find("/", from: start) ?? path.count
      if end - start <= 2, path[start..<end].allSatisfy({ $0 == UInt8(ascii: ".") }) { return true }
      start = end + 1
    }
    return false
  }
}
