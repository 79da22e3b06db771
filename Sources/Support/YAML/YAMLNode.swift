// A YAML document as a tree of plain values. Aliases and merge keys are already resolved in the tree.

/// An error in a document, with its line.
public struct YAMLError: Error, CustomStringConvertible {
  /// The message for the user.
  public let description: String
}

extension YAMLError {
  init(line: Int, _ cause: String) { self.init(description: "line \(line): \(cause)") }
}

/// A document, or a part of one.
public enum YAMLNode: Equatable, Sendable {
  /// The text, or nil for YAML's null.
  case scalar(String?)
  case sequence([YAMLNode])
  case mapping([Pair])

  /// One entry of a mapping.
  public struct Pair: Equatable, Sendable {
    /// The key, as written.
    public let name: String
    /// The value.
    public let node: YAMLNode
    /// The key's line, counted from 1. A pair that an alias repeats keeps the line of its definition.
    public let line: Int
  }

  /// The document in `text`, or nil if it is empty. Only the first document is read, as in etcd.
  /// `ignored` receives the line where a second one starts.
  ///
  /// The text is UTF-8, or UTF-16 with a byte order mark.
  public static func parse(_ text: [UInt8], ignored: (_ line: Int) -> Void = { _ in }) throws(YAMLError) -> YAMLNode? {
    var events = YAMLEvents()
    guard events.begin() else { throw YAMLError(description: "out of memory") }
    defer { events.end() }
    let result: Result<YAMLNode?, YAMLError> = text.withUnsafeBufferPointer { bytes in
      events.read(bytes)
      var composer = YAMLComposer(events)
      let first: YAMLNode?
      do throws(YAMLError) { first = try composer.firstDocument() } catch { return .failure(error) }
      if first != nil, let line = composer.lineOfNextDocument() { ignored(line) }
      return .success(first)
    }
    return try result.get()
  }
}
