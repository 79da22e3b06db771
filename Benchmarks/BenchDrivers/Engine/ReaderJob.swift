// What a reader process receives from its parent, and what it returns.
import Foundation
import Histogram

/// The parameters with which a reader process finds the store and reads the same keys as a reader thread.
package struct ReaderJob: Codable {
  /// The process sends this when it has warmed up. The parent sends it to start the measurement.
  package static let signal = Data([UInt8(ascii: "\n")])

  package let label: String
  package let engine: EngineName
  /// All options of the open.
  package let options: [String]
  package let directory: String
  package let dataset: Dataset
  package let read: EngineRead
  package let seed: UInt64

  package init(
    _ setup: Setup<EngineName>, adding extra: [String] = [], directory: String, read: EngineRead, seed: UInt64
  ) {
    (label, engine, options, dataset) = (setup.label, setup.base, setup.options + extra, Record.dataset)
    (self.directory, self.read, self.seed) = (directory, read, seed)
  }
}

/// A test is sent as its name.
extension ReadTest: Codable {
  package init(from decoder: any Decoder) throws {
    let name = try String(from: decoder)
    guard let test = Self.all.first(where: { $0.name == name }) else { throw BenchError("unknown test '\(name)'") }
    self = test
  }

  package func encode(to encoder: any Encoder) throws { try name.encode(to: encoder) }
}

/// The measurement of a reader process's thread, as it is sent to the parent.
package struct ReaderResult: Codable {
  private let operations: UInt64
  private let nanoseconds: UInt64
  private let checksum: UInt64
  private let diskBytesRead: Int
  private let gets: Int
  private let misses: Int
  /// The number of samples of each latency.
  private let latencies: [UInt64: UInt64]

  package init(_ measured: Measurement) {
    (operations, nanoseconds, checksum) = (measured.operations, measured.nanoseconds, measured.checksum)
    (diskBytesRead, gets, misses) = (measured.diskBytesRead, measured.gets, measured.misses)
    latencies = Dictionary(measured.latencies.recordedValues().map { ($0.value, $0.count) }, uniquingKeysWith: +)
  }

  var measurement: Measurement {
    var result = Measurement(
      operations: operations, nanoseconds: nanoseconds, checksum: checksum, diskBytesRead: diskBytesRead, gets: gets,
      misses: misses)
    for (value, count) in latencies { _ = result.latencies.record(value, count: count) }
    return result
  }
}
