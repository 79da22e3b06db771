// A YCSB workload file: the properties of its CoreWorkload, in Java's properties format.
import BenchDrivers
import Foundation

struct YCSBFile {
  private(set) var workload = YCSBWorkload(name: "", [.read: 1])
  private(set) var records: UInt64?
  private(set) var operations: UInt64?
  private(set) var operationsLine: Int?
  /// A record's fields are stored as one value.
  private(set) var valueSizes = ValueSizes(1_000)
  /// Properties that have no effect here.
  private(set) var warnings: [String] = []

  private let path: String
  private var properties: [String: (value: String, line: Int)] = [:]

  /// Properties whose values match the benchmark's fixed behavior. They cause no warning.
  private static let implied = [
    "readallfields": "true", "writeallfields": "true", "scanlengthdistribution": "uniform",
    "fieldlengthdistribution": "constant", "insertorder": "hashed",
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
    try readValueSizes()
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
    let distribution = try take("requestdistribution", "uniform, zipfian, latest or hot") { Distribution(rawValue: $0) }
    workload = YCSBWorkload(name: (path as NSString).lastPathComponent, weights, distribution ?? .uniform)
    let isZipfian = take("scanlengthdistribution", ifOneOf: ["zipfian"]) != nil
    let longest = try takeCount("maxscanlength") ?? 1_000
    workload.scanLengths = YCSBLengths(try takeRange("minscanlength", to: longest), isZipfian: isZipfian)
  }

  /// YCSB draws the length of each field separately. A sample of their sums gives the sizes of the values.
  private mutating func readValueSizes() throws {
    let (fields, longest) = (try takeCount("fieldcount") ?? 10, try takeCount("fieldlength") ?? 100)
    let kind = take("fieldlengthdistribution", ifOneOf: ["uniform", "zipfian", "histogram"])
    let histogram = kind == "histogram" ? try readHistogram() : nil
    guard ValueSizes.range.contains(fields * (histogram?.max ?? longest)) else {
      throw BenchError("\(path): fieldcount × fieldlength exceeds 1 MiB")
    }
    guard let kind else { return valueSizes = ValueSizes(fields * longest) }
    let lengths = YCSBLengths(try takeRange("minfieldlength", to: longest), isZipfian: kind == "zipfian")
    var (rng, weights) = (Rng(seed: 1), [Int: Double]())
    for _ in 0..<max(16, 100_000 / fields) {
      let size = (0..<fields).reduce(0) { sum, _ in sum + (histogram?.size(at: rng.fraction()) ?? lengths.draw(&rng)) }
      weights[size, default: 0] += 1
    }
    valueSizes = ValueSizes(weights, name: "\(fields) × \(histogram?.name ?? lengths.name)")
  }

  /// The first line is `BlockSize N`. Each other line has a bucket and its count, and bucket 0 means one block.
  private mutating func readHistogram() throws -> ValueSizes {
    let name = try take("fieldlengthhistogram", "a path") { $0 } ?? "hist.txt"
    let places = [name, (path as NSString).deletingLastPathComponent + "/" + name]
    guard let text = places.lazy.compactMap({ try? String(contentsOfFile: $0, encoding: .utf8) }).first else {
      throw BenchError("\(path): cannot read the fieldlengthhistogram \(name)")
    }
    var (block, weights) = (0, [Int: Double]())
    for (number, line) in zip(1..., text.split(omittingEmptySubsequences: false, whereSeparator: \.isNewline)) {
      let words = line.split(whereSeparator: \.isWhitespace).map(String.init)
      if words.count == 2, words[0].hasSuffix("BlockSize"), let size = parseCount(words[1], ValueSizes.range) {
        block = size
      } else if words.count == 2, block > 0, let bucket = parseCount(words[0], 0...1 << 20),
        let count = UInt64(words[1])
      {
        if count > 0 { weights[(bucket + 1) * block] = Double(count) }
      } else if !words.isEmpty {
        throw BenchError(
          "\(name), line \(number): expected \(block == 0 ? "BlockSize and a size" : "a bucket and its count")")
      }
    }
    guard !weights.isEmpty else { throw BenchError("the histogram \(name) is empty") }
    return ValueSizes(weights)
  }

  private mutating func takeCount(_ name: String) throws -> Int? {
    try take(name, "a number from 1 to 1M") { parseCount($0, 1...1 << 20) }
  }

  private mutating func takeRange(_ name: String, to most: Int) throws -> ClosedRange<Int> {
    max(1, try take(name, "a number of at most \(most)") { parseCount($0, 0...most) } ?? 1)...most
  }

  /// Leaves any other value, which then causes a warning.
  private mutating func take(_ name: String, ifOneOf values: [String]) -> String? {
    guard let value = properties[name]?.value.lowercased(), values.contains(value) else { return nil }
    properties[name] = nil
    return value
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
