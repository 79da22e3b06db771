// The results of an interrupted run, for resuming it.
import BenchDrivers
import BenchReports
import Foundation

struct InterruptedRun {
  /// The header line.
  let head: [String: Any]
  let run: String
  /// The `order` of the next line.
  private(set) var order = 1
  private(set) var seconds = 0.0
  private(set) var done: [MeasurementID: Int] = [:]

  /// The hashes of the input files, by field and number of records.
  private var hashes: [String: [Int: String]] = [:]
  private let whole: Data
  private let target: (partial: String, path: String)

  /// Nil if there is nothing to resume.
  init?(path: String) throws {
    target = Output.target(path)
    let source = FileManager.default.fileExists(atPath: target.partial) ? target.partial : target.path
    guard let bytes = FileManager.default.contents(atPath: source) else { return nil }
    // A kill may have truncated the last line.
    whole = bytes.prefix((bytes.lastIndex(of: 10) ?? -1) + 1)
    var lines: [[String: Any]] = []
    for (number, text) in whole.split(separator: 10).enumerated() {
      guard let line = try? JSONSerialization.jsonObject(with: text) as? [String: Any], line["suite"] != nil else {
        throw BenchError("\(source), line \(number + 1): not a needletail-bench result")
      }
      lines.append(line)
    }
    guard let head = lines.first else { return nil }
    guard let run = head["run"] as? String, head["matrix"] != nil else {
      throw BenchError("\(source) was not written by `matrix` and cannot be resumed: use another --out")
    }
    (self.head, self.run) = (head, run)
    for line in lines.dropFirst() {
      done[MeasurementID(line, repetition: line["rep"] as? Int ?? 0), default: 0] += 1
      for field in ["data_hash", "requests_hash"] {
        if let hash = line[field] as? String { hashes[field, default: [:]][line["n"] as? Int ?? 0] = hash }
      }
      order = max(order, ((line["order"] as? Int) ?? 0) + 1)
      seconds = max(seconds, (line["at_s"] as? Double) ?? 0)
    }
  }

  /// Throws if the results have another hash in `field`. With `n`, only those for that many records count.
  func checkUnchanged(_ path: String, field: String, hash: UInt64, n: UInt64? = nil) throws {
    let earlier = hashes[field, default: [:]].filter { n == nil || n == UInt64(exactly: $0.key) }
    guard earlier.values.allSatisfy({ $0 == String(hash, radix: 16) }) else {
      throw BenchError("\(path) has changed since the interrupted run: omit --resume to start again")
    }
  }

  /// Copies the complete lines to the partial file. The final file is unchanged until the resumed run has succeeded.
  func begin() throws {
    guard FileManager.default.createFile(atPath: target.partial, contents: Data(whole)) else {
      throw BenchError("cannot write \(target.partial)")
    }
  }

  /// The throughput of the run's probes, by test and label.
  var probes: [String: [String: Double]] { head["probes"] as? [String: [String: Double]] ?? [:] }
}
