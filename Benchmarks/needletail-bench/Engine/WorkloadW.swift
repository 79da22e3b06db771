// Workload W: the records, their load order, and the random choices of every test. They are identical for all engines.
//
// By default, record `id` has the key "/registry/pods/%09d" of 2·id (24 bytes). Its value is 256 bytes: the 32 words
// mix64(id·32 + j). The key of 2·id + 1 is never stored, so a miss falls between two adjacent records.
import Glibc

/// The finaliser of splitmix64.
@inline(__always)
func mix64(_ input: UInt64) -> UInt64 {
  var z = input &+ 0x9E37_79B9_7F4A_7C15
  z = (z ^ (z &>> 30)) &* 0xBF58_476D_1CE4_E5B9
  z = (z ^ (z &>> 27)) &* 0x94D0_49BB_1331_11EB
  return z ^ (z &>> 31)
}

/// splitmix64 as a generator.
struct Rng {
  private var state: UInt64

  init(seed: UInt64) { state = seed }

  @inline(__always)
  mutating func next() -> UInt64 {
    let result = mix64(state)
    state = state &+ 0x9E37_79B9_7F4A_7C15
    return result
  }

  /// Uniform in 0 ..< bound: the high half of the product.
  @inline(__always)
  mutating func below(_ bound: UInt64) -> UInt64 { next().multipliedFullWidth(by: bound).high }
}

/// A bijection of 0 ..< count that mixes all bits. Each step is invertible modulo a power of two. The steps repeat
/// until the result is in range (cycle walking), which takes fewer than two rounds on average.
struct Permutation {
  let count: UInt64
  private let mask: UInt64
  private let shift: UInt64

  init(count: UInt64) {
    precondition(count > 0)
    self.count = count
    let bits = max(2, UInt64(64 - (count - 1).leadingZeroBitCount))
    mask = bits == 64 ? .max : (1 << bits) - 1
    shift = (bits + 1) / 2
  }

  func callAsFunction(_ index: UInt64) -> UInt64 {
    var x = index
    repeat {
      x = (x &* 0x9E37_79B9_7F4A_7C15) & mask
      x ^= x >> shift
      x = (x &* 0xD6E8_FEB8_6659_FD93) & mask
      x ^= x >> shift
    } while x >= count
    return x
  }
}

/// YCSB's Zipf distribution (Gray et al.): rank 0 is the most popular. Callers scatter the ranks over the record IDs.
struct Zipf {
  private let count: Double
  private let zeta: Double
  private let alpha: Double
  private let eta: Double
  private let half: Double

  init(count: UInt64, theta: Double) {
    self.init(count: count, theta: theta, zeta: (1...count).reduce(0) { $0 + 1 / pow(Double($1), theta) })
  }

  /// `sum` is the sum of 1 / i^theta for i from 1 to `count`.
  init(count: UInt64, theta: Double, zeta sum: Double) {
    self.count = Double(count)
    zeta = sum
    alpha = 1 / (1 - theta)
    let zeta2 = 1 + 1 / pow(2, theta)
    eta = (1 - pow(2 / Double(count), 1 - theta)) / (1 - zeta2 / sum)
    half = zeta2
  }

  func rank(_ rng: inout Rng) -> UInt64 {
    let u = Double(rng.next() >> 11) * 0x1p-53
    let scaled = u * zeta
    if scaled < 1 { return 0 }
    if scaled < half { return 1 }
    return min(UInt64(count * pow(eta * u - eta + 1, alpha)), UInt64(count) - 1)
  }
}

/// Generates keys and values. The unsafe globals are set only while no store is open and no other thread runs.
enum Record {
  nonisolated(unsafe) private(set) static var shape = RecordShape.pods
  /// With a `table`, the lengths are those of its longest key and value.
  nonisolated(unsafe) private(set) static var keyLength = 24
  nonisolated(unsafe) private(set) static var valueLength = 256
  nonisolated(unsafe) private(set) static var length = 24 + 256
  /// The number of records that are loaded into a server.
  nonisolated(unsafe) private(set) static var count = UInt64.max
  /// The prefix of all keys, and the end of its range.
  nonisolated(unsafe) private(set) static var prefix = Array(RecordShape.podPrefix.utf8)
  nonisolated(unsafe) private(set) static var prefixEnd = Array("/registry/pods0".utf8)
  /// The prefix, padded for an explicit key size. It is never freed, so that writing a key needs no reference counting.
  nonisolated(unsafe) private static var head = persistent(Array(RecordShape.podPrefix.utf8))
  nonisolated(unsafe) private static var hasExplicitKeySize = false
  /// The user's records, which replace the generated ones.
  nonisolated(unsafe) private(set) static var table: RecordTable?
  /// Set for the floor server, which returns a constant value: see FloorCommand.swift.
  nonisolated(unsafe) static var checksOnlyLength = false

  static func use(_ dataset: Dataset, table: RecordTable? = nil) {
    shape = dataset.shape
    layOut(dataset, table: table)
    count = table.map { UInt64($0.keys.count) } ?? dataset.count
  }

  private static func layOut(_ dataset: Dataset, table: RecordTable?) {
    (self.table, prefix, hasExplicitKeySize) = (table, Array(dataset.keyPrefix.utf8), dataset.keySize != nil)
    // UTF-8 has no byte 0xFF, so this cannot overflow. A range end of "\0" means no upper bound.
    prefixEnd = prefix.dropLast() + [prefix.last.map { $0 + 1 } ?? 0]
    let padding = dataset.keySize.map { $0 - prefix.count - RecordShape.numberLength } ?? 0
    head = persistent(prefix + repeatElement(UInt8(ascii: "k"), count: max(0, padding)))
    keyLength = table.map { $0.keys.map(\.count).max() ?? 0 } ?? dataset.keySize ?? prefix.count + shape.suffixLength
    valueLength = table.map { $0.values?.map(\.count).max() ?? 0 } ?? dataset.valueSize ?? shape.valueLength
    length = keyLength + valueLength
  }

  private static func persistent(_ bytes: [UInt8]) -> UnsafeRawBufferPointer {
    let copy = UnsafeMutableRawBufferPointer.allocate(byteCount: bytes.count, alignment: 1)
    copy.copyBytes(from: bytes)
    return UnsafeRawBufferPointer(copy)
  }

  /// False for a running cluster's own data, which may change at any time.
  static var isKnown: Bool { table.map { $0.values != nil } ?? true }

  @inline(__always) static func keyLength(of id: UInt64) -> Int { table?.keys[Int(id)].count ?? keyLength }
  @inline(__always) static func valueLength(of id: UInt64) -> Int { table?.values?[Int(id)].count ?? valueLength }

  /// Writes the key of `number`: an even number is stored, an odd one is missing.
  @inline(__always)
  static func writeKey(number: UInt64, to destination: UnsafeMutableRawPointer) {
    if let key = table?.keys[Int(number / 2)] { return destination.copyMemory(from: key, byteCount: key.count) }
    if let start = head.baseAddress { destination.copyMemory(from: start, byteCount: head.count) }
    if hasExplicitKeySize {
      RecordShape.writeNumber(number, destination + head.count)
    } else {
      shape.writeSuffix(number, destination + head.count)
    }
  }

  static func writeValue(id: UInt64, to destination: UnsafeMutableRawPointer) {
    if let value = table?.values?[Int(id)] { return destination.copyMemory(from: value, byteCount: value.count) }
    let words = valueLength / 8
    for j in 0..<words {
      destination.storeBytes(of: word(j, of: id).littleEndian, toByteOffset: j * 8, as: UInt64.self)
    }
    for offset in words * 8..<valueLength { destination.storeBytes(of: 0, toByteOffset: offset, as: UInt8.self) }
  }

  @inline(__always)
  private static func word(_ index: Int, of id: UInt64) -> UInt64 {
    mix64(id &* UInt64(valueLength / 8) &+ UInt64(index))
  }

  /// Throws unless a value from a server has the record's length and its first and last word.
  @inline(__always)
  static func check(_ value: UnsafeRawBufferPointer, id: UInt64) throws {
    // A workload's insert may still be in flight.
    guard isKnown, id < count || !value.isEmpty else { return }
    guard value.count == valueLength(of: id) else {
      throw BenchError("record \(id): a value of \(value.count) bytes instead of \(valueLength(of: id))")
    }
    guard value.count >= 8, !checksOnlyLength else { return }
    let last = value.count / 8 - 1
    func found(_ index: Int) -> UInt64 {
      UInt64(littleEndian: value.loadUnaligned(fromByteOffset: 8 * index, as: UInt64.self))
    }
    let isRight =
      table?.values.map { $0[Int(id)].starts(with: value.prefix(8)) }
      ?? (found(0) == word(0, of: id) && found(last) == word(last, of: id))
    guard isRight else { throw BenchError("record \(id): the value differs from the one that was written") }
  }

  /// A value's contribution to the checksum. It reads both ends, which detects an incomplete value. It skips the
  /// middle, because reading that is the application's cost, not the engine's.
  @inline(__always)
  static func digest(_ value: UnsafeRawPointer, _ length: Int) -> UInt64 {
    guard length >= 8 else { return UInt64(truncatingIfNeeded: length) }
    let first = value.loadUnaligned(as: UInt64.self)
    let last = value.loadUnaligned(fromByteOffset: length &- 8, as: UInt64.self)
    return first &+ (last &* 31) &+ UInt64(truncatingIfNeeded: length)
  }

  /// A scanned key's contribution to the checksum. It uses the last bytes, which differ between records.
  @inline(__always)
  static func digest(key: UnsafeRawPointer, _ length: Int) -> UInt64 {
    length >= 8 ? key.loadUnaligned(fromByteOffset: length &- 8, as: UInt64.self) &* 7 : 0
  }
}

/// Contiguous keys, generated before the clock starts.
final class KeyBlock {
  let capacity: Int
  let bytes: UnsafeMutableRawPointer

  init(capacity: Int) {
    self.capacity = capacity
    bytes = .allocate(byteCount: capacity * Record.keyLength, alignment: 64)
  }

  deinit { bytes.deallocate() }

  @inline(__always)
  func key(_ i: Int) -> UnsafeRawPointer { UnsafeRawPointer(bytes + i &* Record.keyLength) }

  func set(_ i: Int, number: UInt64) { Record.writeKey(number: number, to: bytes + i * Record.keyLength) }
}

/// Contiguous records, generated before the clock starts.
final class RecordBlock {
  private(set) var count = 0
  private let capacity: Int
  private let bytes: UnsafeMutableRawPointer

  init(capacity: Int) {
    self.capacity = capacity
    bytes = .allocate(byteCount: capacity * Record.length, alignment: 64)
  }

  deinit { bytes.deallocate() }

  func removeAll() { count = 0 }

  func append(id: UInt64) {
    precondition(count < capacity)
    let record = bytes + count * Record.length
    Record.writeKey(number: 2 * id, to: record)
    Record.writeValue(id: id, to: record + Record.keyLength)
    count += 1
  }

  @inline(__always)
  func key(_ i: Int) -> UnsafeRawPointer { UnsafeRawPointer(bytes + i &* Record.length) }

  @inline(__always)
  func value(_ i: Int) -> UnsafeRawPointer { UnsafeRawPointer(bytes + (i &* Record.length &+ Record.keyLength)) }

  func keyBytes(_ i: Int) -> UnsafeRawBufferPointer { UnsafeRawBufferPointer(start: key(i), count: Record.keyLength) }
  func valueBytes(_ i: Int) -> UnsafeRawBufferPointer {
    UnsafeRawBufferPointer(start: value(i), count: Record.valueLength)
  }
}
