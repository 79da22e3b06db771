// A YAML document as a tree of plain values. Aliases and merge keys are already resolved in the tree.

/// What is wrong with a document, and in which line.
public struct YAMLError: Error, CustomStringConvertible {
  /// For the user.
  public let description: String
}

extension YAMLError {
  init(line: Int, _ cause: String) { self.init(description: "line \(line): \(cause)") }
}

/// A document, or a part of one.
public enum YAMLNode: Equatable, Sendable {
  /// Nil where it is YAML's null.
  case scalar(String?)
  case sequence([YAMLNode])
  case mapping([Pair])

  /// A name in a mapping, and what it stands for.
  public struct Pair: Equatable, Sendable {
    /// As it is written.
    public let name: String
    /// Its value.
    public let node: YAMLNode
    /// Where the name stands, from 1. A pair that an alias repeats keeps the line of its definition.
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
