// The shapes of generated records. There are several, so that a page layout is not tuned to one. All keys of a shape
// have the same length, and sort by their `number`. A number has at most 31 bits, and is even for a stored record.
import Glibc

enum RecordShape: String, CaseIterable, Codable {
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

  static let podPrefix = "/registry/pods/"
  /// A key with an explicit size ends in its number, with this many hex digits.
  static let numberLength = 8

  /// The length of a key after its prefix. Pod keys have a default prefix, which a target's prefix replaces.
  var suffixLength: Int {
    switch self {
    case .pods, .value16, .value1k, .value16k: 9
    case .ycsb: 24
    case .random8: 8
    case .paths: 120
    case .uuid: 36
    }
  }

  var hasPodKeys: Bool {
    switch self {
    case .pods, .value16, .value1k, .value16k: true
    case .random8, .paths, .uuid, .ycsb: false
    }
  }

  var valueLength: Int {
    switch self {
    case .value16: 16
    case .value1k: 1 << 10
    case .value16k: 16 << 10
    case .ycsb: 1_000
    default: 256
    }
  }

  static func writeNumber(_ number: UInt64, _ destination: UnsafeMutableRawPointer) {
    writeDigits(number, base: 16, numberLength, before: destination + numberLength)
  }

  func writeSuffix(_ number: UInt64, _ destination: UnsafeMutableRawPointer) {
    switch self {
    case .pods, .value16, .value1k, .value16k: Self.writeDigits(number, base: 10, 9, before: destination + 9)
    case .random8:
      destination.storeBytes(of: (number << 33 | mix64(number) >> 31).bigEndian, as: UInt64.self)
    case .paths: Self.writePath(number, destination)
    case .uuid: Self.writeUUID(number, destination)
    case .ycsb:
      let digits = Self.copy("user", to: destination)
      Self.writeDigits(number << 32 | mix64(number) >> 32, base: 10, 20, before: digits + 20)
    }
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
