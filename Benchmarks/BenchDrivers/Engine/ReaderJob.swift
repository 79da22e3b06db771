// What a reader process receives from its parent, and what it returns.
import Foundation
import Histogram

/// The parameters with which a reader process finds the store and reads the same keys as a reader thread.
package struct ReaderJob: Codable {
  /// The process sends this when it has warmed up. The parent sends it to start the measurement.
  package static let signal = Data([UInt8(ascii: "\n")])

  package let label: String
  package let engine: EngineName
  package let options: [String]
  package let directory: String
  package let dataset: Dataset
  package let test: String
  package let thin: Int
  package let seed: UInt64

  package init(
    label: String, engine: EngineName, options: [String], directory: String, dataset: Dataset, test: String, thin: Int,
    seed: UInt64
  ) {
    (self.label, self.engine, self.options, self.directory, self.dataset, self.test, self.thin, self.seed) = (
      label, engine, options, directory, dataset, test, thin, seed
    )
  }
}

/// A reader process's measurement, as it is sent to the parent.
package struct ReaderResult: Codable {
  private let operations: UInt64
  private let nanoseconds: UInt64
  private let checksum: UInt64
  /// The number of samples of each latency.
  private let latencies: [UInt64: UInt64]

  package init(_ measured: Measurement) {
    (operations, nanoseconds, checksum) = (measured.operations, measured.nanoseconds, measured.checksum)
    latencies = Dictionary(measured.latencies.recordedValues().map { ($0.value, $0.count) }, uniquingKeysWith: +)
  }

  var measurement: Measurement {
    var result = Measurement(operations: operations, nanoseconds: nanoseconds, checksum: checksum)
    for (value, count) in latencies { _ = result.latencies.record(value, count: count) }
    return result
  }
}
