// Reads the body of an HTTP/1.1 request incrementally, wherever its bytes are split. The body has a fixed length or is
// chunked.

package struct HTTPBodyReader: Sendable {
  package enum Failure: Error, Equatable, Sendable {
    case malformed
    /// The chunk extensions or the trailers exceed their limit.
    case tooLarge
  }

  private enum State {
    case data(Int)
    /// Nil before the first digit.
    case chunkSize(Int?)
    /// White space after the size.
    case afterSize(Int)
    case chunkExtension(size: Int)
    case sizeLineFeed(size: Int)
    case chunkData(Int)
    case dataReturn
    case dataLineFeed
    case trailer(TrailerPart)
    case complete
  }

  private enum TrailerPart { case start, name, value, lineFeed, lastLineFeed }

  private var state: State
  /// The remaining allowance for chunk extensions and padding. Data replenishes it, because a streamed body is
  /// unbounded.
  private var extensionBudget = HTTPBodyReader.extensionBytesMax
  private var trailerBudget = HTTPBodyReader.trailerBytesMax
  static let extensionBytesMax: Int = 16 << 10
  static let trailerBytesMax: Int = 8 << 10
  private static let (carriageReturn, lineFeed) = (UInt8(ascii: "\r"), UInt8(ascii: "\n"))

  package init(_ length: HTTPRequestHeader.BodyLength) {
    switch length {
    case .none, .bytes(0): state = .complete
    case .bytes(let count): state = .data(count)
    case .chunked: state = .chunkSize(nil)
    }
  }

  package var isComplete: Bool {
    if case .complete = state { return true }
    return false
  }

  /// Consumes input and appends the body's bytes to `out`. Returns the number of bytes consumed. Stops at the end of
  /// the body, or when `out` exceeds `limit`, in which case the caller rejects the request.
  package mutating func take(
    _ bytes: UnsafeRawBufferPointer, limit: Int, into out: inout OutBuffer
  ) throws(Failure) -> Int {
    var at = 0
    while at < bytes.count, !isComplete, out.count <= limit {
      switch state {
      case .data(let left):
        at += copy(bytes, at, left, into: &out) { $0 == 0 ? .complete : .data($0) }
      case .chunkData(let left):
        at += copy(bytes, at, left, into: &out) { $0 == 0 ? .dataReturn : .chunkData($0) }
      default:
        state = try next(after: bytes[at])
        at += 1
      }
    }
    return at
  }

  private mutating func copy(
    _ bytes: UnsafeRawBufferPointer, _ at: Int, _ left: Int, into out: inout OutBuffer, _ next: (Int) -> State
  ) -> Int {
    let count = min(left, bytes.count - at)
    out.append(UnsafeRawBufferPointer(rebasing: bytes[at..<(at + count)]))
    state = next(left - count)
    return count
  }

  /// Unlike header lines, the lines of a chunk must end with CRLF: a proxy may take a bare LF for part of an extension.
  private mutating func next(after byte: UInt8) throws(Failure) -> State {
    switch (state, byte) {
    case (.chunkSize(let size), _): return try next(after: byte, size: size)
    case (.afterSize(let size), Self.carriageReturn), (.chunkExtension(let size), Self.carriageReturn):
      return .sizeLineFeed(size: size)
    case (.afterSize(let size), UInt8(ascii: ";")): return try skip(to: .chunkExtension(size: size))
    case (.afterSize, _) where HTTPSyntax.isSpace(byte),
      (.chunkExtension, _) where HTTPSyntax.allows(byte, in: .fieldValue):
      return try skip(to: state)
    case (.sizeLineFeed(let size), Self.lineFeed):
      extensionBudget += min(size, Self.extensionBytesMax - extensionBudget)
      return size == 0 ? .trailer(.start) : .chunkData(size)
    case (.dataReturn, Self.carriageReturn): return .dataLineFeed
    case (.dataLineFeed, Self.lineFeed): return .chunkSize(nil)
    case (.trailer(let part), _): return try next(after: byte, in: part)
    default: throw .malformed
    }
  }

  private mutating func next(after byte: UInt8, size: Int?) throws(Failure) -> State {
    guard let digit = Hex.value(byte) else {
      guard let size else { throw .malformed }
      state = .afterSize(size)
      return try next(after: byte)
    }
    guard size ?? 0 <= Int.max >> 4 else { throw .malformed }
    let longer = State.chunkSize((size ?? 0) << 4 | Int(digit))
    return size == 0 ? try skip(to: longer) : longer
  }

  private mutating func skip(to next: State) throws(Failure) -> State {
    guard extensionBudget > 0 else { throw .tooLarge }
    extensionBudget -= 1
    return next
  }

  /// Trailers are validated and discarded.
  private mutating func next(after byte: UInt8, in part: TrailerPart) throws(Failure) -> State {
    guard trailerBudget > 0 else { throw .tooLarge }
    trailerBudget -= 1
    switch (part, byte) {
    case (.start, Self.carriageReturn): return .trailer(.lastLineFeed)
    case (.start, Self.lineFeed), (.lastLineFeed, Self.lineFeed): return .complete
    case (.start, _) where HTTPSyntax.allows(byte, in: .token), (.name, _) where HTTPSyntax.allows(byte, in: .token):
      return .trailer(.name)
    case (.name, UInt8(ascii: ":")): return .trailer(.value)
    case (.value, _) where HTTPSyntax.allows(byte, in: .fieldValue): return .trailer(.value)
    case (.value, Self.carriageReturn): return .trailer(.lineFeed)
    case (.value, Self.lineFeed), (.lineFeed, Self.lineFeed): return .trailer(.start)
    default: throw .malformed
    }
  }
}
