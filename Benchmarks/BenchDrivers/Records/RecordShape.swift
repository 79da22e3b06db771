// The shapes of generated records. There are several, so that a page layout is not tuned to one.
import Glibc

package enum RecordShape: String, CaseIterable, Codable {
  /// The default of workload W: "/registry/pods/%09d" and values of 256 bytes.
  case pods
  /// Keys of 8 bytes that resemble sorted random keys: the number, then random bits.
  case random8
  /// Paths of 120 bytes: a long common prefix, a part that many keys share, 32 constant bytes, and a unique suffix. The
  /// 8-byte key heads are equal across whole pages.
  case paths
  /// Keys of 36 bytes with groups of hex digits, ascending.
  case uuid
  /// Like `pods`, with values of 16 bytes, 1 KiB and 16 KiB.
  case value16, value1k, value16k
  /// The records of `ycsb`: "user" and 20 digits, and ten fields of 100 bytes.
  case ycsb
  /// See `RealisticKeys`.
  case kubernetes, files, series, uuids, integers

  package static let names = allCases.map(\.rawValue).joined(separator: ", ")
  static let podPrefix = "/registry/pods/"
  /// A key with an explicit size ends in its number, with this many hex digits.
  package static let numberLength = 8

  package enum Keys {
    /// Keys of one length that sort by their number. The function writes the part after the prefix.
    case computed(length: Int, (_ number: UInt64, UnsafeMutableRawPointer) -> Void)
    case table((_ index: UInt64) -> [UInt8])
  }

  package var row: (keys: Keys, valueLength: Int) {
    switch self {
    case .pods: (.computed(length: 9, Self.writePod), 256)
    case .value16: (.computed(length: 9, Self.writePod), 16)
    case .value1k: (.computed(length: 9, Self.writePod), 1 << 10)
    case .value16k: (.computed(length: 9, Self.writePod), 16 << 10)
    case .random8: (.computed(length: 8, Self.writeRandom), 256)
    case .paths: (.computed(length: 120, Self.writePath), 256)
    case .uuid: (.computed(length: 36, Self.writeUUID), 256)
    case .ycsb: (.computed(length: 24, Self.writeUser), 1_000)
    case .kubernetes: (.table(RealisticKeys.kubernetes), 128)
    case .files: (.table(RealisticKeys.files), 64)
    case .series: (.table(RealisticKeys.series), 8)
    case .uuids: (.table(RealisticKeys.uuids), 100)
    case .integers: (.table(RealisticKeys.integers), 8)
    }
  }

  /// Pod keys have a default prefix, which a target's prefix replaces.
  var hasPodKeys: Bool { [.pods, .value16, .value1k, .value16k].contains(self) }

  fileprivate static func writeNumber(_ number: UInt64, _ destination: UnsafeMutableRawPointer) {
    writeDigits(number, base: 16, numberLength, before: destination + numberLength)
  }

  private static func writePod(_ number: UInt64, _ destination: UnsafeMutableRawPointer) {
    writeDigits(number, base: 10, 9, before: destination + 9)
  }

  private static func writeRandom(_ number: UInt64, _ destination: UnsafeMutableRawPointer) {
    destination.storeBytes(of: (number << 33 | mix64(number) >> 31).bigEndian, as: UInt64.self)
  }

  private static func writeUser(_ number: UInt64, _ destination: UnsafeMutableRawPointer) {
    writeDigits(number << 32 | mix64(number) >> 32, base: 10, 20, before: copy("user", to: destination) + 20)
  }

  /// Writes `count` digits that end before `end`.
  private static func writeDigits(_ number: UInt64, base: UInt64, _ count: Int, before end: UnsafeMutableRawPointer) {
    var rest = number
    for i in 1...count {
      let digit = UInt8(truncatingIfNeeded: rest % base)
      (end - i).storeBytes(of: digit < 10 ? 48 + digit : 87 + digit, as: UInt8.self)
      rest /= base
    }
  }

  private static func copy(_ text: StaticString, to destination: UnsafeMutableRawPointer) -> UnsafeMutableRawPointer {
    destination.copyMemory(from: text.utf8Start, byteCount: text.utf8CodeUnitCount)
    return destination + text.utf8CodeUnitCount
  }

  private static func writePath(_ number: UInt64, _ destination: UnsafeMutableRawPointer) {
    var end = copy("/var/lib/cluster/production/region-west/namespaces/", to: destination)
    writeDigits(number >> 14, base: 16, 8, before: end + 8)
    end = copy("/deployments/", to: end + 8)
    end = copy("aaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaa", to: end)
    writeDigits(number, base: 10, 16, before: end + 16)
  }

  private static func writeUUID(_ number: UInt64, _ destination: UnsafeMutableRawPointer) {
    writeDigits(number, base: 16, 8, before: destination + 8)
    var random = mix64(number)
    for (start, count) in [(8, 4), (13, 4), (18, 4), (23, 12)] {
      (destination + start).storeBytes(of: 45, as: UInt8.self)
      writeDigits(random, base: 16, count, before: destination + start + 1 + count)
      random = mix64(random)
    }
  }
}

/// Computes the keys of a dataset that has no table. A number has at most 31 bits, and is even for a stored record.
struct KeyLayout {
  let length: Int
  /// The prefix, padded for an explicit key size. It is never freed, so that writing a key needs no reference counting.
  private let head: Bytes
  private var writeSuffix: (UInt64, UnsafeMutableRawPointer) -> Void = RecordShape.writeNumber

  init(_ dataset: Dataset) {
    let prefix = dataset.keyPrefix.utf8
    var suffixLength = RecordShape.numberLength
    if dataset.keySize == nil, case .computed(let length, let write) = dataset.shape.row.keys {
      (suffixLength, writeSuffix) = (length, write)
    }
    length = max(dataset.keySize ?? 0, prefix.count + suffixLength)
    let padded = UnsafeMutableRawBufferPointer.allocate(byteCount: length - suffixLength, alignment: 1)
    padded.initializeMemory(as: UInt8.self, repeating: UInt8(ascii: "k"))
    padded.copyBytes(from: prefix)
    head = Bytes(padded)
  }

  /// Returns `length`.
  @inline(__always) func write(number: UInt64, to destination: UnsafeMutableRawPointer) -> Int {
    writeSuffix(number, destination + head.copy(to: destination))
    return length
  }

  /// Whether a dataset of some size has this key.
  func generates(_ key: Bytes) -> Bool {
    guard key.count == length, key.starts(with: head) else { return false }
    let own = UnsafeMutableRawPointer.allocate(byteCount: length, alignment: 8)
    defer { own.deallocate() }
    func order(_ id: Int) -> Int { Bytes(start: own, count: write(number: 2 * UInt64(id), to: own)).compare(key) }
    // Pod keys wrap around beyond this.
    return order(firstIndex(below: 500_000_000) { order($0) >= 0 }) == 0
  }
}
