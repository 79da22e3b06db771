// The records that a measurement reads and writes.
import Foundation

struct Dataset {
  enum Source: Equatable {
    case generated
    /// The keys that a target already has under the prefix. Nothing is written.
    case existing
    /// The output of `needletailctl dump`.
    case file(String)
  }

  static let valueSizeMax = 1 << 20
  static let targetPrefix = "/bench-records/"

  /// For existing keys, the maximum number that is used.
  var count: UInt64 = 100_000
  var shape = RecordShape.pods
  var keySize: Int?
  var valueSize: Int?
  /// Set if a server holds other data.
  var prefix: String?
  var source = Source.generated

  var keyPrefix: String {
    if let prefix { return prefix }
    let fits = keySize.map { $0 >= RecordShape.podPrefix.utf8.count + RecordShape.numberLength } ?? true
    return source == .generated && shape.hasPodKeys && fits ? RecordShape.podPrefix : ""
  }

  /// The key length of generated records.
  var keyLength: Int { keySize ?? keyPrefix.utf8.count + shape.suffixLength }

  /// The result's field `data`.
  var sourceName: String { source == .generated ? "generated" : source == .existing ? "existing" : "file" }

  var summary: String {
    let place = prefix.map { " under \($0)" } ?? ""
    switch source {
    case .existing: return "up to \(grouped("\(count)")) existing keys\(place)"
    case .file(let path): return "the records of \(path)\(place)"
    case .generated:
      let (key, value) = (keyLength, valueSize ?? shape.valueLength)
      return
        "\(grouped("\(count)")) records\(place), shape \(shape), keys of \(key) bytes, values of \(readable(bytes: value))"
    }
  }

  /// The properties that distinguish it from the other datasets of its matrix.
  func details(among all: [Dataset]) -> [String] {
    [
      all.contains { $0.count != count } ? "\(count) records" : nil,
      all.contains { $0.keySize != keySize } ? keySize.map { "\($0)-byte keys" } : nil,
      all.contains { $0.valueSize != valueSize } ? valueSize.map { "\($0)-byte values" } : nil,
    ].compactMap { $0 }
  }
}

/// Records that are not generated, in the order of their keys.
final class RecordTable: Sendable {
  let keys: [[UInt8]]
  /// Nil for existing keys.
  let values: [[UInt8]]?

  init(keys: [[UInt8]]) { (self.keys, values) = (keys, nil) }

  /// Each line is a JSON object with `key` and `value`, or `key64` and `value64` in base64. The last line of a key
  /// wins.
  init(file path: String, prefix: String) throws {
    guard let data = FileManager.default.contents(atPath: path) else {
      throw BenchError("cannot read the data file \(path)")
    }
    var records: [[UInt8]: [UInt8]] = [:]
    let lines = data.dropFirst(data.starts(with: [0xEF, 0xBB, 0xBF]) ? 3 : 0).split(
      separator: 10, omittingEmptySubsequences: false)
    for (index, line) in lines.enumerated() where line.contains(where: { $0 > 32 }) {
      let fields = (try? JSONSerialization.jsonObject(with: line)) as? [String: String] ?? [:]
      func bytes(_ name: String) -> [UInt8]? {
        fields[name].map { Array($0.utf8) } ?? fields[name + "64"].flatMap { Data(base64Encoded: $0) }.map(Array.init)
      }
      guard let key = bytes("key"), !key.isEmpty, let value = bytes("value") else {
        throw BenchError(
          "\(path), line \(index + 1): expected {\"key\": …, \"value\": …}, as `needletailctl dump` writes it")
      }
      records[prefix.utf8 + key] = value
    }
    guard !records.isEmpty else { throw BenchError("the data file \(path) has no records") }
    let sorted = records.sorted { $0.key.lexicographicallyPrecedes($1.key) }
    (keys, values) = (sorted.map(\.key), sorted.map(\.value))
  }

  var meanKeyLength: Int { keys.reduce(0) { $0 + $1.count } / keys.count }
  var meanValueLength: Int? { values.map { $0.reduce(0) { $0 + $1.count } / $0.count } }
}
