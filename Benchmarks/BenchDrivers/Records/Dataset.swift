// The records that a measurement reads and writes.
import Foundation
import NeedletailSystem

package struct Dataset: Codable, Equatable {
  package enum Source: Equatable, Codable {
    case generated
    /// The keys that a target already has under the prefix. Nothing is written.
    case existing
    /// See `DataFile`.
    case file(String)
  }

  package static let keySizeMax = 64 << 10
  package static let targetPrefix = "/bench-records/"

  /// For existing keys, the maximum number that is used. For a file, only an estimate unless `resizesFile`.
  package var count: UInt64 = 100_000
  /// Whether a file's records are sampled or repeated to make `count` records.
  package var resizesFile = false
  /// The path of a file with the keys to get. See `Requests`.
  package var requests: String?
  package var shape = RecordShape.pods
  package var keySize: Int?
  package var valueSize: ValueSizes?
  /// Set if a server holds other data.
  package var prefix: String?
  package var source = Source.generated
  /// A file's records with longer keys are skipped.
  package var keyLengthMax = Int.max

  package init(shape: RecordShape = .pods, keySize: Int? = nil, prefix: String? = nil, source: Source = .generated) {
    (self.shape, self.keySize, self.prefix, self.source) = (shape, keySize, prefix, source)
  }

  /// The path of the data file, if there is one.
  package var file: String? { if case .file(let path) = source { path } else { nil } }

  package var valueSizes: ValueSizes { valueSize ?? ValueSizes(shape.row.valueLength) }

  package var keyPrefix: String {
    if let prefix { return prefix }
    let fits = keySize.map { $0 >= RecordShape.podPrefix.utf8.count + RecordShape.numberLength } ?? true
    return source == .generated && shape.hasPodKeys && fits ? RecordShape.podPrefix : ""
  }

  /// Whether there is a key for every ID, also beyond `count`.
  package var hasComputedKeys: Bool {
    if case .table = shape.row.keys { false } else { source == .generated }
  }

  /// Nil if the keys are computed, or are those of a target.
  func makeTable() throws -> RecordTable? {
    if let file {
      let table = try DataFile.read(file, prefix: keyPrefix, keyLengthMax: keyLengthMax)
      if resizesFile { try table.resize(to: Int(count), keyLengthMax: keyLengthMax) }
      return table
    }
    guard source == .generated, case .table(let key) = shape.row.keys else { return nil }
    try FreeMemory.require(
      Int(count) * (keyPrefix.utf8.count + key(0).count + 24), for: "the keys of the shape \(shape)")
    let table = RecordTable(prefix: keyPrefix)
    let progress = ProgressLine("generating the keys of the shape \(shape)", logging_s: 1)
    for index in 0..<count {
      try table.add(key(index))
      progress.show(state: percent(Double(index) / Double(count)))
    }
    try table.finish()
    return table
  }

  /// The result's field `data`.
  package var sourceName: String { source == .generated ? "generated" : source == .existing ? "existing" : "file" }

  package var summary: String { recordsSummary + (requests.map { ", requests of \($0)" } ?? "") }

  private var recordsSummary: String {
    let place = prefix.map { " under \($0)" } ?? ""
    switch source {
    case .existing: return "up to \(grouped("\(count)")) existing keys\(place)"
    case .file(let path):
      return "\(resizesFile ? grouped("\(count)") + " records from" : "the records of") \(path)\(place)"
    case .generated:
      let keys = hasComputedKeys ? ", keys of \(KeyLayout(self).length) bytes" : ""
      let values = readable(bytes: valueSizes.mean) + (valueSizes.isConstant ? "" : " on average (\(valueSizes.name))")
      return "\(grouped("\(count)")) records\(place), shape \(shape)\(keys), values of \(values) that do not compress"
    }
  }

  /// The properties that distinguish it from the other datasets of its matrix.
  package func details(among all: [Dataset]) -> [String] {
    [
      all.contains { $0.shape != shape } ? shape.rawValue : nil,
      all.contains { $0.count != count } ? "\(count) records" : nil,
      all.contains { $0.keySize != keySize } ? keySize.map { "\($0)-byte keys" } : nil,
      all.contains { $0.valueSize != valueSize } ? valueSize.map { "\($0.name)-byte values" } : nil,
    ].compactMap { $0 }
  }
}
