// Reads the parts of a stored key.
//
// The last string of a key is neither escaped nor terminated, but only the key's `init` knows which part is the last. A
// string without a valid terminator must be. Any other is first taken to be terminated. If `init` then reads nothing
// more, that was wrong: the last string contains 00 00, and a second pass takes all remaining bytes for it.

/// Provides the parts of a stored key. Pass it to each part's `init(from:)`.
public struct KeyDecoder: ~Copyable {
  private let bytes: UnsafeRawBufferPointer
  private var offset = 0
  /// Whether a part has taken all remaining bytes, so that none can follow.
  private var isClosed = false
  /// Where the most recent part begins, if it was taken to be terminated.
  @usableFromInline private(set) var terminatedPart: Int?
  /// In a second pass, where the last part begins.
  private let lastPart: Int?
  /// Receives the parts that the key's type asks for, for the check of that type.
  @usableFromInline let trace: UnsafeMutablePointer<KeyLayout>?
  /// An integer is seldom UTF-8, and that error would hide the parts that follow from the trace.
  var acceptsAnyString: Bool { trace != nil }

  @usableFromInline init(_ bytes: UnsafeRawBufferPointer, lastPart: Int? = nil, trace: UnsafeMutablePointer<KeyLayout>?)
  {
    (self.bytes, self.lastPart, self.trace) = (bytes, lastPart, trace)
  }

  /// Returns the key that a table stores as `bytes`. Throws if they are not an encoding of `type`.
  @inlinable public static func decode<Key: TableKey>(_ type: Key.Type, from bytes: RawSpan) throws -> Key {
    try bytes.withUnsafeBytes { try decode($0) }
  }

  @inlinable static func decode<Key: TableKey>(
    _ bytes: UnsafeRawBufferPointer, trace: UnsafeMutablePointer<KeyLayout>? = nil
  ) throws
    -> Key
  {
    var decoder = KeyDecoder(bytes, trace: trace)
    var failure: (any Error)?
    do {
      let key = try Key(from: &decoder)
      if decoder.terminatedPart == nil { return try decoder.finish(key) }
    } catch {
      guard decoder.terminatedPart != nil else { throw error }
      failure = error
    }
    trace?.pointee.removeAll()
    var second = KeyDecoder(bytes, lastPart: decoder.terminatedPart, trace: trace)
    do { return try second.finish(try Key(from: &second)) } catch { throw failure ?? error }
  }

  @inlinable mutating func finish<Key>(_ key: Key) throws -> Key {
    try checkEnd()
    return key
  }

  @usableFromInline func checkEnd() throws(WrongParts) {
    guard offset == bytes.count else { throw WrongParts("the key has \(bytes.count - offset) bytes too many") }
  }

  @inlinable @inline(__always)
  mutating func takeFixed(_ kind: @autoclosure () -> KeyLayout.Kind, _ count: Int) throws(WrongParts)
    -> UnsafeRawBufferPointer
  {
    if let trace { trace.pointee.append(kind(), count) }
    return try take(count)
  }

  @usableFromInline mutating func take(_ count: Int) throws(WrongParts) -> UnsafeRawBufferPointer {
    try beginPart()
    guard count <= bytes.count - offset else { throw WrongParts("the key ends inside a part of \(count) bytes") }
    offset += count
    return UnsafeRawBufferPointer(rebasing: bytes[offset - count..<offset])
  }

  /// Calls `body` with the bytes of the next string or byte array.
  @inline(__always) mutating func takeVariable<R>(_ body: (UnsafeRawBufferPointer) throws -> R) throws -> R {
    trace?.pointee.append(.bytes, 0)
    try beginPart()
    let start = offset
    guard start != lastPart, let (end, isEscaped) = terminator() else {
      (offset, isClosed) = (bytes.count, true)
      return try body(UnsafeRawBufferPointer(rebasing: bytes[start...]))
    }
    (offset, terminatedPart) = (end + 2, start)
    let part = UnsafeRawBufferPointer(rebasing: bytes[start..<end])
    return try isEscaped ? Self.unescaped(part).withUnsafeBytes(body) : body(part)
  }

  private mutating func beginPart() throws(WrongParts) {
    terminatedPart = nil
    if isClosed { throw WrongParts("a part of the key has no terminator") }
  }

  /// Finds the 00 00 that ends the next part. Nil if there is none, or if an earlier 00 is not followed by FF.
  private func terminator() -> (index: Int, isEscaped: Bool)? {
    var from = offset
    while let zero = bytes[from...].firstIndex(of: 0), zero + 1 < bytes.count {
      if bytes[zero + 1] == 0 { return (zero, from > offset) }
      guard bytes[zero + 1] == 0xFF else { break }
      from = zero + 2
    }
    return nil
  }

  private static func unescaped(_ part: UnsafeRawBufferPointer) -> [UInt8] {
    var followsZero = false
    return part.filter { !exchange(&followsZero, with: $0 == 0) }
  }
}
