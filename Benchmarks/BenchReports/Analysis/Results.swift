// Reads and merges result files, and assigns each line to its run.
import BenchDrivers
import Foundation

/// A run's header line, which applies to all its results.
struct Run {
  let fields: [String: Any]

  /// Identifies the machine.
  var host: String { fields.text("host") }

  /// The version and SHA-256 of each configuration's binary.
  var programs: [String: Any] { fields["programs"] as? [String: Any] ?? [:] }

  func program(_ label: String) -> [String: Any] { programs[label] as? [String: Any] ?? [:] }

  /// Identifies a configuration's binaries, including that of its replicas. Empty if they are unknown.
  func hashes(_ label: String) -> String { program(label).text("sha256") + program(label).text("replica_sha256") }
}

/// One repetition of one configuration under one load.
package struct ResultLine {
  /// The run's ID. A file can hold several runs, and a run can appear in several files.
  package let run: String
  package let fields: [String: Any]
  /// The JSON text. Empty for a line that was derived for one operation.
  package let text: String
  package let pauses: PauseExposure?
  /// Scripts select results by their labels, so `name` is the label in the formats that they read.
  var keepsLabel = false

  package var isSaturated: Bool { fields.flag("saturated") == true }

  package var program: String { fields.text(fields["server"] == nil ? "engine" : "server") }

  /// The configuration's name in files and flags.
  package var label: String { fields.text("label") }

  /// The configuration's name in a report. It differs from the label only if the benchmark chose that.
  var name: String {
    let isDefault = label == program || memory.map { label == program + " " + Metric.memory.text($0) } == true
    return isDefault && !keepsLabel ? programName + label.dropFirst(program.count) : label
  }

  /// Only flags and files call Needletail's engine `backend`.
  var programName: String { fields.text("engine") == "backend" ? "Needletail" : program }

  /// The memory limit in bytes, whether the configuration or the load sets it.
  var memory: Double? { fields.number("memory").flatMap { (1...1e18).contains($0) ? $0 : nil } }

  /// Whether the load sets the memory limit, as a share of the data.
  var hasMemoryShare: Bool { fields["memory_share"] != nil }

  /// Whether the keys to get come from a file.
  var replaysRequests: Bool { fields["requests_hash"] != nil }

  /// The requests that should have found their keys and did not. A file's absent keys are part of its workload.
  var unexpectedMisses: Double { replaysRequests ? 0 : max(0, fields.number("misses") ?? 0) }

  /// Whether there are more records than the data file has.
  var repeatsRecords: Bool { fields.number("source_records") ?? .infinity < fields.number("n") ?? 0 }

  /// True for Needletail, false for a comparison system.
  package var isNeedletailSystem: Bool {
    program.lowercased().hasPrefix("needletail") || ["backend", "c", "compressed"].contains(program)
  }

  var hasReplicas: Bool { fields.number("replicas") ?? 0 > 0 }

  /// Whether the measurement means to read from the disk.
  var readsDisk: Bool { fields.text("cache") == "cold" || fields["memory"] != nil }

  /// Whether the latencies cover only a sample of the operations.
  var isSampled: Bool {
    if fields.text("suite") == "ycsb" { return fields["engine"] != nil }
    guard fields.text("suite") == "engine", conditions["timing"] == nil else { return false }
    let test = fields.text("test").prefix { $0 != "+" }
    return ReadTest.all.contains { $0.name == test && $0.isBrief }
  }

  /// True for a server that the benchmark did not start.
  package var isTarget: Bool { fields["target"] is String }
}

extension ResultLine {
  package init(_ fields: [String: Any], run: String = "", text: String = "") {
    self.init(run: run, fields: fields, text: text, pauses: PauseExposure(fields))
  }

  /// The delay and the leader's site. Each is empty if the cluster has none.
  var networkPhrases: [String] {
    [("rtt", "rtt "), ("leader", "leader in site ")].map { fields[$0] == nil ? "" : $1 + fields.text($0) }
  }

  /// The axes of a server's configuration other than `reads`.
  var axes: [String] {
    guard fields["server"] != nil else { return [] }
    let memory = fields.number("memory").map { readable($0) + "B of memory" }
    let replicas = hasReplicas ? counted(fields.text("replicas"), "replica") : nil
    let switches = ["tls", "auth"].filter { fields.flag($0) == true }
    let members = fields.text(fields["sites"] == nil ? "members" : "sites")
    return [counted(members, "member")] + networkPhrases.filter { !$0.isEmpty } + [
      "endpoint " + fields.text("endpoint")
    ] + switches
      + [replicas, memory, fields.text("socket") == "unix" ? "Unix socket" : nil].compactMap { $0 }
  }
}

package struct Results {
  private(set) var runs: [String: Run] = [:]
  /// The IDs of the runs, in file order.
  package private(set) var order: [String] = []
  private(set) var lines: [ResultLine] = []
  /// Warnings about ignored input.
  private(set) var remarks: [String] = []
  /// The last result of each run. A finished run can be resumed, so an earlier mark does not count.
  private var ends: [String: (order: Double, isMarked: Bool)] = [:]
  private var seen: Set<String> = []
  /// Whether the results are restricted to one operation.
  let isSelection: Bool

  /// Without an `operation`, the lines are the results, each followed by its operations.
  package init(paths: [String], operation: String? = nil) throws {
    isSelection = operation != nil
    for path in paths { try read(path) }
    if lines.isEmpty {
      throw BenchError("\(paths.joined(separator: ", ")): no measurements follow the header line")
    }
    guard let operation else { return }
    let known = Set(lines.map(\.operation))
    guard known.contains(operation) else {
      throw BenchError(
        "no result has the operation '\(operation)'; expected one of "
          + known.sorted().joined(separator: ", ").sanitized
      )
    }
    lines.removeAll { $0.operation != operation }
  }

  package init(text: String) throws {
    isSelection = false
    try parse(Data(text.utf8), "the results")
  }

  /// For the formats that scripts read.
  mutating func keepLabels() { for i in lines.indices { lines[i].keepsLabel = true } }

  /// Whether a run has stopped before its last measurement. Only a run with `marks_end` can show that.
  var isUnfinished: Bool {
    runs.contains { $0.value.fields.flag("marks_end") == true && ends[$0.key]?.isMarked != true }
  }

  /// The field's value in the first run header that has it.
  package func first<Value>(_ field: String, as _: Value.Type) -> Value? {
    order.lazy.compactMap { runs[$0]?.fields[field] as? Value }.first
  }

  private mutating func read(_ path: String) throws {
    var isFolder: ObjCBool = false
    guard FileManager.default.fileExists(atPath: path, isDirectory: &isFolder), !isFolder.boolValue,
      let data = FileManager.default.contents(atPath: path)
    else { throw BenchError("cannot read \(path)") }
    try parse(data, path)
  }

  private mutating func parse(_ data: Data, _ path: String) throws {
    let rows = String(decoding: data, as: UTF8.self).split(whereSeparator: \.isNewline).filter {
      !$0.allSatisfy(\.isWhitespace)
    }
    if rows.isEmpty { throw BenchError("\(path) is empty: needletail-bench writes results with --out") }
    var run = path
    for (number, row) in rows.enumerated() {
      if let fields = try? JSONSerialization.jsonObject(with: Data(row.utf8)) as? [String: Any],
        fields["suite"] is String
      {
        add(fields, String(row), &run)
      } else if number > 0, number == rows.count - 1, data.last != UInt8(ascii: "\n") {
        remarks.append("\(path): the last line is truncated and was ignored; the run may have been interrupted")
      } else {
        throw BenchError("\(path), line \(number + 1): not a needletail-bench result")
      }
    }
  }

  /// `run` is the ID of the latest header. It applies to lines without a run ID.
  private mutating func add(_ fields: [String: Any], _ text: String, _ run: inout String) {
    if fields["test"] == nil {
      run = (fields["run"] as? String) ?? text
      if runs[run] == nil { order.append(run) }
      runs[run] = Run(fields: upgraded(fields, text: text))
    } else {
      let (id, order) = ((fields["run"] as? String) ?? run, fields.number("order") ?? 0)
      if order >= ends[id]?.order ?? 0 { ends[id] = (order, fields.flag("finished") == true) }
      let line = ResultLine(upgraded(fields, header: runs[id]?.fields ?? [:]), run: id, text: text)
      // A file that is given twice must not double the repetitions.
      if seen.insert(line.run + text).inserted { lines += [line] + line.operationLines }
    }
  }
}
