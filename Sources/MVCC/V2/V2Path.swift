// Keys of the v2 API: paths whose segments may contain any byte except "/".

/// A clean path: the root is empty, all others begin with "/" and don't end with it.
package struct V2Path: Hashable, Sendable {
  /// The limit on a key's segments. Each directory's row holds its whole path, and one request may create all
  /// ancestors.
  package static let depthMax = 128
  private static let slash = UInt8(ascii: "/")

  package let bytes: [UInt8]
  package let depth: Int

  package static let root = V2Path(bytes: [], depth: 0)

  private init(bytes: [UInt8], depth: Int) {
    self.bytes = bytes
    self.depth = depth
  }

  /// Cleans "/" + `text` like Go's path.Clean: empty segments and "." are dropped, and ".." drops the preceding
  /// segment, if any.
  package init(cleaning text: [UInt8]) {
    var parts: [ArraySlice<UInt8>] = []
    for part in text.split(separator: V2Path.slash) {
      if part.elementsEqual(".".utf8) { continue }
      if part.elementsEqual("..".utf8) { _ = parts.popLast() } else { parts.append(part) }
    }
    bytes = parts.flatMap { [V2Path.slash] + $0 }
    depth = parts.count
  }

  /// For a stored path, which is already clean.
  init(stored bytes: some Sequence<UInt8>) {
    self.bytes = Array(bytes)
    depth = self.bytes.count(where: { $0 == V2Path.slash })
  }

  package var isRoot: Bool { bytes.isEmpty }

  func appending(_ name: String) -> V2Path { V2Path(bytes: bytes + [V2Path.slash] + name.utf8, depth: depth + 1) }

  /// The root, each ancestor directory, and the path itself.
  package var beginnings: [V2Path] {
    var found = [V2Path.root]
    for at in bytes.indices.dropFirst() where bytes[at] == V2Path.slash {
      found.append(V2Path(bytes: Array(bytes[..<at]), depth: found.count))
    }
    if !isRoot { found.append(self) }
    return found
  }

  package func isBelow(_ other: V2Path) -> Bool {
    bytes.count > other.bytes.count && bytes[other.bytes.count] == V2Path.slash && bytes.starts(with: other.bytes)
  }

  /// Whether a segment after the ancestor `other` begins with "_". Watchers of `other` get no events for such a path.
  func isHidden(below other: V2Path) -> Bool {
    zip(bytes[other.bytes.count...], bytes[other.bytes.count...].dropFirst()).contains {
      $0 == V2Path.slash && $1 == UInt8(ascii: "_")
    }
  }

  package var text: String { String(decoding: bytes, as: UTF8.self) }
}
