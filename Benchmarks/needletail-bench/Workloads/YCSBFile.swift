// A YCSB workload file: the properties of its CoreWorkload, in Java's properties format.
import Foundation

struct YCSBFile {
  private(set) var workload = YCSBWorkload(name: "", [.read: 1])
  private(set) var records: UInt64?
  private(set) var operations: UInt64?
  private(set) var operationsLine: Int?
  /// A record's fields are stored as one value.
  private(set) var valueSize = 1_000
  /// Properties that have no effect here.
  private(set) var warnings: [String] = []

  private let path: String
  private var properties: [String: (value: String, line: Int)] = [:]

  /// Properties whose values match the benchmark's fixed behavior. They cause no warning.
  private static let implied = [
    "readallfields": "true", "writeallfields": "true", "scanlengthdistribution": "uniform",
    "fieldlengthdistribution": "constant", "minscanlength": "1", "insertorder": "hashed",
  ]

  /// `workloada` to `workloadf` are built in, unless a file has that name.
  init(path: String) throws {
    self.path = path
    guard let data = FileManager.default.contents(atPath: path) else {
      guard let core = YCSBWorkload.core.first(where: { "workload" + $0.name == path }) else {
        throw BenchError("cannot read the workload file \(path); workloada to workloadf are built in")
      }
      workload = core
      return
    }
    parse(String(decoding: data, as: UTF8.self))
    try readWorkload()
    records = try take("recordcount", "a number from 1 to 400M") { parseCount($0, 1...400_000_000).map(UInt64.init) }
    operationsLine = properties["operationcount"]?.line
    operations = try take("operationcount", "a number") { try? number($0) }
    let fields = try take("fieldcount", "a number from 1 to 1M") { parseCount($0, 1...1 << 20) } ?? 10
    valueSize = try fields * (take("fieldlength", "a number from 1 to 1M") { parseCount($0, 1...1 << 20) } ?? 100)
    guard valueSize <= Dataset.valueSizeMax else { throw BenchError("\(path): fieldcount × fieldlength exceeds 1 MiB") }
    for (name, property) in properties.sorted(by: { $0.value.line < $1.value.line })
    where Self.implied[name] != property.value.lowercased()
      && !(name == "workload" && property.value.hasSuffix("CoreWorkload"))
    {
      warnings.append("\(path), line \(property.line): \(name)=\(property.value) is not supported and has no effect")
    }
  }

  /// The last value of a name wins, as in Java.
  private mutating func parse(_ text: String) {
    let blank = CharacterSet.whitespaces.union(CharacterSet(charactersIn: "\u{FEFF}"))
    for (index, raw) in text.split(omittingEmptySubsequences: false, whereSeparator: \.isNewline).enumerated() {
      let line = raw.trimmingCharacters(in: blank)
      guard let first = line.first, first != "#", first != "!" else { continue }
      let name = line.prefix { !"=: \t".contains($0) }
      properties[String(name)] = (String(line[name.endIndex...].drop { "=: \t".contains($0) }), index + 1)
    }
  }

  /// The defaults are YCSB's.
  private mutating func readWorkload() throws {
    var weights: [YCSBStep: Double] = [.read: 0.95, .update: 0.05]
    for step in YCSBStep.allCases {
      let name = step.rawValue.filter { $0 != "-" } + "proportion"
      let weight = try take(name, "a proportion such as 0.95") {
        Double($0).flatMap { (0...1e9).contains($0) ? $0 : nil }
      }
      if let weight { weights[step] = weight }
    }
    guard weights.values.contains(where: { $0 > 0 }) else { throw BenchError("\(path): all proportions are 0") }
    let distribution = try take("requestdistribution", "uniform, zipfian or latest") { Distribution(rawValue: $0) }
    workload = YCSBWorkload(name: (path as NSString).lastPathComponent, weights, distribution ?? .uniform)
    workload.scanMax = UInt64(
      try take("maxscanlength", "a number from 1 to 1M") { parseCount($0, 1...1_000_000) } ?? 1_000)
  }

  private mutating func take<Value>(_ name: String, _ expected: String, _ make: (String) -> Value?) throws -> Value? {
    guard let property = properties.removeValue(forKey: name) else { return nil }
    guard let value = make(property.value) else {
      throw BenchError(
        "\(path), line \(property.line): invalid value '\(property.value)' for \(name): expected \(expected)")
    }
    return value
  }
}
