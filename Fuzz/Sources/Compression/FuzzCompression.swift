// The values, dictionaries and records of compressed trees: the decoder agrees with a naive one on any bytes, and every value
// survives its encoding. Each input and output has an allocation of its exact size, so that the sanitizer sees any excess.

@testable import NeedletailBackend

func fuzzCompression(_ bytes: UnsafeRawBufferPointer) {
  var input = Input(bytes)
  // The slow checks depend on a hash of the whole input. Otherwise most mutations of their inputs would be slow too.
  let rare = scramble(bytes.reduce(0) { $0 &* 31 &+ UInt64($1) }) % 256
  if rare == 0 { return train(&input) }
  checkRecord(input.take(Int(input.byte())))
  var dictionary = input.bool() ? input.take(Int(input.byte())) : validDictionary(&input)
  if input.byte() == 1, !dictionary.isEmpty { dictionary[Int(input.number(2)) % dictionary.count] = input.byte() }
  guard let codec = FuzzedCodec(dictionary) else { return }
  var (text, codes) = ([UInt8](), [UInt8]())
  for _ in 0..<input.byte() {
    let code = input.bool() ? Int(input.byte()) : codec.symbols.count - 1 - Int(input.byte())
    text += codec.symbols[code]
    codes += [UInt8(code & 255), UInt8(code >> 8)]
  }
  codec.roundTrip(text, number: 1 + Int(input.byte()) % 15)
  // The encoder divides a long value into parts.
  if rare == 1, !text.isEmpty {
    codec.roundTrip(Array(repeatElement(text, count: 70_000 / text.count).joined()), number: 1)
  }
  // A header that is right or nearly so, because the decoder is not reached otherwise.
  let header = max(0, text.count + Int(Int8(bitPattern: input.byte()))) << 4 | 1
  let varint = [UInt8(header & 0x7F | 0x80), UInt8(header >> 7 & 0x7F | 0x80), UInt8(header >> 14)]
  let rest = input.rest()
  for stored in [[0xC1] + varint + codes, [0xC1] + varint + codes + rest, [0xC1] + rest, rest] {
    _ = codec.decode(stored)
  }
  codec.roundTrip(rest, number: 15)
}

private func withExactCopy<R>(of bytes: [UInt8], _ body: (UnsafeRawBufferPointer) -> R) -> R {
  let copy = UnsafeMutableRawBufferPointer.allocate(byteCount: bytes.count, alignment: 1)
  defer { copy.deallocate() }
  copy.copyBytes(from: bytes)
  return body(UnsafeRawBufferPointer(copy))
}

private func checkRecord(_ stored: [UInt8]) {
  guard let record = withExactCopy(of: stored, { DictionaryRecord(stored: $0) }) else { return }
  precondition(record.count <= EncodedValue.dictionariesMax && record.stored == stored, "another record")
}

private func validDictionary(_ input: inout Input) -> [UInt8] {
  let lengths = input.take(Int(input.byte() % 32)).map { 2 + $0 % 31 }
  return [UInt8(lengths.count), 0] + lengths + input.take(lengths.reduce(0) { $0 + Int($1) })
}

/// The values repeat pieces of the input, so that a dictionary pays for itself.
private func train(_ input: inout Input) {
  var (values, ends) = ([UInt8](), [0])
  while !input.isEmpty, values.count < 1 << 16 {
    let piece = input.take(Int(input.byte()))
    for _ in 0...input.byte() % 64 { values += piece }
    if input.bool() { ends.append(values.count) }
  }
  ends.append(values.count)
  let sample = withExactCopy(of: values) { values in
    try! TrainingSample(count: ends.count - 1) { UnsafeRawBufferPointer(rebasing: values[ends[$0]..<ends[$0 + 1]]) }
  }
  guard let dictionary = try! SymbolTrainer.dictionary(for: sample) else { return }
  guard let codec = FuzzedCodec(dictionary) else { preconditionFailure("the trainer made an invalid dictionary") }
  for (start, end) in zip(ends, ends.dropFirst()) { codec.roundTrip(Array(values[start..<end]), number: 1) }
}

private final class FuzzedCodec {
  /// By code.
  let symbols: [[UInt8]]
  private let table: SymbolTable
  private let matcher: SymbolMatcher
  private static let singles = (0...255).map { [UInt8($0)] }

  init?(_ dictionary: [UInt8]) {
    let (table, symbols) = (
      withExactCopy(of: dictionary) { try! SymbolTable(stored: $0) }, Self.symbols(of: dictionary)
    )
    precondition((table == nil) == (symbols == nil), "only one parser accepts the dictionary")
    guard let table, let symbols else { return nil }
    (self.table, self.symbols) = (table, symbols)
    matcher = try! SymbolMatcher(table.view)
  }

  private static func symbols(of dictionary: [UInt8]) -> [[UInt8]]? {
    guard dictionary.count >= 2 else { return nil }
    let count = Int(dictionary[0]) + 256 * Int(dictionary[1])
    guard count <= 65280, 2 + count <= dictionary.count else { return nil }
    var (symbols, text) = (singles, dictionary[(2 + count)...])
    for length in dictionary[2..<2 + count].map(Int.init) {
      guard 2...32 ~= length, length <= text.count else { return nil }
      symbols.append(Array(text.prefix(length)))
      text.removeFirst(length)
    }
    return text.isEmpty ? symbols : nil
  }

  private func decodeNaively(_ stored: [UInt8]) -> [UInt8]? {
    guard stored.first == 0xC1 else { return stored }
    guard let last = stored.prefix(6).dropFirst().firstIndex(where: { $0 < 0x80 }) else { return nil }
    let header = stored[1...last].reversed().reduce(0) { $0 << 7 | Int($1 & 0x7F) }
    let rest = Array(stored[(last + 1)...])
    if header == 0 { return rest }
    guard header & 15 != 0, rest.count % 2 == 0 else { return nil }
    let codes = stride(from: 0, to: rest.count, by: 2).map { Int(rest[$0]) + 256 * Int(rest[$0 + 1]) }
    guard codes.allSatisfy({ $0 < symbols.count }) else { return nil }
    let value = codes.flatMap { symbols[$0] }
    return value.count == header >> 4 ? value : nil
  }

  func decode(_ stored: [UInt8]) -> [UInt8]? {
    let value = withExactCopy(of: stored) { stored -> [UInt8]? in
      switch EncodedValue(stored) {
      case nil: return nil
      case .verbatim(let value): return [UInt8](value)
      case .coded(_, let length, let codes):
        precondition(length <= 16 * stored.count, "a length that the codes cannot have")
        let output = UnsafeMutableRawPointer.allocate(byteCount: length + SymbolTable.View.slack, alignment: 1)
        defer { output.deallocate() }
        guard table.view.decode(codes.baseAddress!, count: codes.count / 2, to: output, length: length) else {
          return nil
        }
        return [UInt8](UnsafeRawBufferPointer(start: output, count: length))
      }
    }
    precondition(value == decodeNaively(stored), "the decoders disagree")
    return value
  }

  func roundTrip(_ value: [UInt8], number: Int) {
    // A new buffer has only the size that the encoder asks for.
    var buffer = ScratchBuffer()
    defer { buffer.free() }
    let stored = withExactCopy(of: value) { value in
      let coded = try! EncodedValue.encode(value, dictionary: number, table.view, matcher, &buffer)
      return [UInt8](coded ?? (try! EncodedValue.escape(value, &buffer)))
    }
    precondition(stored.count <= value.count + 2, "the value has grown too much")
    precondition(decode(stored) == value, "another value")
  }
}
