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

  /// The document in `text`, or nil if it is empty. A second document that is not empty is an error.
  ///
  /// The text is UTF-8, or UTF-16 with a byte order mark.
  public static func parse(_ text: [UInt8]) throws(YAMLError) -> YAMLNode? {
    var events = YAMLEvents()
    guard events.begin() else { throw YAMLError(description: "out of memory") }
    defer { events.end() }
    let result: Result<YAMLNode?, YAMLError> = text.withUnsafeBufferPointer { bytes in
      events.read(bytes)
      var composer = YAMLComposer(events)
      do throws(YAMLError) { return .success(try composer.onlyDocument()) } catch { return .failure(error) }
    }
    return try result.get()
  }
}
