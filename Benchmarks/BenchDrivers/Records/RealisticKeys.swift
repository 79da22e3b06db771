// Keys as applications have them. They cannot be computed in key order, so they are generated into a table and sorted.
// Each function returns a distinct key for each index.

enum RealisticKeys {
  /// Objects of four kinds, in namespaces of about 300. The replicas of a release differ only in their last 5 bytes.
  static func kubernetes(_ index: UInt64) -> [UInt8] {
    var rng = Rng(seed: mix64(index))
    let kind = pick(["pods", "events", "configmaps", "endpointslices"], &rng)
    let application = pick(["payments-gateway", "payments-worker", "search-frontend", "node-exporter"], &rng)
    let namespace = index / 300
    let release = digits(mix64(stableHash(application) &+ namespace * 3 &+ rng.below(3)), 10)
    let replica = digits(Permutation(count: 1 << 20)(index % (1 << 20)), 5)
    return Array("/registry/\(kind)/tenant-\(namespace)-staging/\(application)-\(release)-\(replica)".utf8)
  }

  /// The files of installed packages, in directories of 12 files and of varying depth.
  static func files(_ index: UInt64) -> [UInt8] {
    var rng = Rng(seed: mix64(index / 480))
    let roots = [
      "usr/lib/python3/dist-packages", "usr/share/doc", "usr/include/x86_64-linux-gnu", "opt/app/node_modules",
    ]
    var path = "/\(pick(roots, &rng))/\(pick(words, &rng))-\(pick(words, &rng))\(index / 480)"
    for (files, levels): (UInt64, UInt64) in [(96, 2), (12, 3)] {
      rng = Rng(seed: mix64(index / files) ^ files)
      for _ in 0..<rng.below(levels + 1) { path += "/" + pick(words, &rng) }
    }
    let ending = pick(["py", "h", "html", "js", "json"], &rng)
    rng = Rng(seed: ~mix64(index))
    return Array("\(path)/\(pick(words, &rng))_\(pick(words, &rng))\(index % 480).\(ending)".utf8)
  }

  /// Host, metric and time in milliseconds. Each host has 100 metrics, and each metric 100 samples.
  static func series(_ index: UInt64) -> [UInt8] {
    bigEndian(index / 10_000) + bigEndian(index / 100 % 100) + bigEndian(1_800_000_000_000 + index % 100 * 10_000)
  }

  /// Random UUIDs as text.
  static func uuids(_ index: UInt64) -> [UInt8] {
    let (unique, rest) = (mix64(index), mix64(~index))
    let groups = [
      digits(rest, 8), digits(unique >> 48, 4), "4" + digits(rest >> 32, 3), "8" + digits(rest >> 44, 3),
      digits(unique, 12),
    ]
    return Array(groups.joined(separator: "-").utf8)
  }

  /// Consecutive row numbers.
  static func integers(_ index: UInt64) -> [UInt8] { bigEndian(index) }

  private static let words = [
    "api", "backend", "client", "common", "config", "core", "examples", "format", "internal", "locale", "models",
    "network", "parser", "platform", "resources", "runtime", "templates", "tests", "types", "utils",
  ]

  private static func pick(_ choices: [String], _ rng: inout Rng) -> String {
    choices[Int(rng.below(UInt64(choices.count)))]
  }

  /// The last `count` hex digits.
  private static func digits(_ number: UInt64, _ count: Int) -> String {
    String(String(number | 1 << 63, radix: 16).suffix(count))
  }

  private static func bigEndian(_ number: UInt64) -> [UInt8] { withUnsafeBytes(of: number.bigEndian) { Array($0) } }
}
