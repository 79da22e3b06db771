// Chooses a dictionary's symbols. It encodes a sample, and joins two adjacent symbols into a new one once they have met a
// few times. After each pass it drops the symbols that are rarely used, which makes room for the next.

struct SymbolTrainer: ~Copyable {
  private struct Symbol {
    /// In the sample's text.
    let start: Int32
    let length: Int32
    var uses: Int32 = 0
  }

  // More passes, or other thresholds, change the size of real data by less than 2%.
  private static var joiningPasses: Int { 3 }
  private static var meetingsToJoin: UInt8 { 4 }
  private static var usesToStay: Int32 { 3 }

  private let text: UnsafeRawPointer
  private var pieces: [Range<Int>]
  /// By code.
  private var symbols = [Symbol](repeating: Symbol(start: 0, length: 1), count: SymbolTable.singles)
  private let matcher: SymbolMatcher
  /// By a hash of two codes. A collision only makes a symbol that is dropped later.
  private let meetings: UnsafeMutableBufferPointer<UInt8>

  /// The stored form of a dictionary, or nil unless it saves a sixteenth of the sample after paying for itself.
  static func dictionary(for sample: TrainingSample) throws(DatabaseError) -> [UInt8]? {
    try sample.text.span.bytes.withUnsafeBytes { (text) throws(DatabaseError) in
      guard !sample.pieces.isEmpty else { return nil }
      var trainer = try SymbolTrainer(text, sample.pieces)
      for _ in 0..<joiningPasses { _ = trainer.pass(joins: true) }
      let saved = trainer.pass(joins: false)
      let stored = trainer.stored()
      return saved - stored.count > text.count / 16 ? stored : nil
    }
  }

  private init(_ text: UnsafeRawBufferPointer, _ pieces: [Range<Int>]) throws(DatabaseError) {
    let matcher = try SymbolMatcher(capacity: SymbolTable.countMax)
    let count = 1 << 22
    meetings = .init(start: try Allocation.heap(count).bindMemory(to: UInt8.self, capacity: count), count: count)
    self.matcher = matcher
    self.text = text.baseAddress.unsafelyUnwrapped
    self.pieces = pieces
  }

  deinit { meetings.deallocate() }

  /// Returns the bytes that the codes have saved.
  private mutating func pass(joins: Bool) -> Int {
    meetings.initialize(repeating: 0)
    let (known, all) = (symbols.count, exchange(&pieces, with: []))
    var saved = 0
    for piece in all {
      let gain = piece.count - 2 * encode(piece, joins: joins)
      saved += max(0, gain)
      // Random bytes would fill the dictionary with their pairs, and are the slowest to encode. The first pass is lenient,
      // because it begins without symbols.
      if gain > piece.count / 8 - (known == SymbolTable.singles ? 64 : 0) { pieces.append(piece) }
    }
    let kept = symbols.indices.dropFirst(SymbolTable.singles).filter {
      $0 >= known || symbols[$0].uses >= Self.usesToStay
    }
    // Frequent symbols come first, so that they share cache lines in the decoder.
    replaceSymbols(with: kept.map { symbols[$0] }.sorted { $0.uses > $1.uses })
    return saved
  }

  /// Returns the number of codes.
  @inline(__always) private mutating func encode(_ piece: Range<Int>, joins: Bool) -> Int {
    var (end, codes, previous) = (piece.lowerBound, 0, (code: 0, length: SymbolTable.lengthMax))
    while end < piece.upperBound {
      let found = matcher.longest(text + end, count: piece.upperBound - end)
      symbols[found.code].uses += 1
      (end, codes) = (end + found.length, codes + 1)
      previous = joins ? join(previous, found, endingAt: end) ?? found : found
    }
    return codes
  }

  /// Counts a meeting of two symbols, and returns the new symbol if they are joined.
  @inline(__always)
  private mutating func join(_ first: (code: Int, length: Int), _ second: (code: Int, length: Int), endingAt end: Int)
    -> (code: Int, length: Int)?
  {
    let (code, length) = (symbols.count, first.length + second.length)
    guard length <= SymbolTable.lengthMax, code < SymbolTable.countMax else { return nil }
    let pair = Int(scramble(UInt64(first.code << 16 | second.code))) & (meetings.count - 1)
    meetings[pair] = (meetings[pair] + 1) % Self.meetingsToJoin
    guard meetings[pair] == 0, matcher.add(text + end - length, length: length, code: code) else { return nil }
    symbols.append(Symbol(start: Int32(end - length), length: Int32(length)))
    return (code, length)
  }

  private mutating func replaceSymbols(with kept: [Symbol]) {
    symbols.removeLast(symbols.count - SymbolTable.singles)
    matcher.removeAll()
    for symbol in kept {
      matcher.add(text + Int(symbol.start), length: Int(symbol.length), code: symbols.count)
      symbols.append(Symbol(start: symbol.start, length: symbol.length))
    }
  }

  private func stored() -> [UInt8] {
    let own = symbols.dropFirst(SymbolTable.singles)
    var stored = [UInt8(own.count & 0xFF), UInt8(own.count >> 8)] + own.map { UInt8($0.length) }
    for symbol in own { stored += UnsafeRawBufferPointer(start: text + Int(symbol.start), count: Int(symbol.length)) }
    return stored
  }
}
