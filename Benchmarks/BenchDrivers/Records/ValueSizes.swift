// The sizes of generated values: one size, or several with weights.

package struct ValueSizes: Equatable, Codable {
  package static let range = 1...1 << 20

  /// As in `100:90/10000:10`, with weights in percent.
  package let name: String
  package let mean: Int
  package let max: Int
  private let sizes: [Int]
  /// The share of the records that have each size or an earlier one.
  private let shares: [Double]

  package init(_ size: Int) { self.init([size: 1]) }

  /// The weights must be positive.
  package init(_ weights: [Int: Double], name: String? = nil) {
    let sorted = weights.sorted { $0.key < $1.key }
    let total = sorted.reduce(0) { $0 + $1.value }
    sizes = sorted.map(\.key)
    shares = sorted.reduce(into: []) { $0.append(($0.last ?? 0) + $1.value / total) }
    (mean, max) = (Int(sorted.reduce(0) { $0 + Double($1.key) * $1.value / total }.rounded()), sizes[sizes.count - 1])
    let parts = sorted.map { "\($0.key):\(JSONLine.figure(100 * $0.value / total))" }
    self.name = sorted.count == 1 ? "\(max)" : name ?? parts.joined(separator: "/")
  }

  /// `4KiB` or `100:90/10k:10`. A single size has no weight: `100:90,10k:10` would silently be two datasets.
  package init?(parsing text: String) {
    let parts = text.components(separatedBy: "/").map { $0.components(separatedBy: ":") }
    var weights: [Int: Double] = [:]
    for part in parts {
      let words = part.map { $0.trimmingCharacters(in: .whitespaces) } + (parts.count == 1 ? ["1"] : [])
      guard words.count == 2, let size = parseBytes(words[0]), Self.range.contains(size),
        let weight = Double(words[1]), (0...1e12).contains(weight)
      else { return nil }
      if weight > 0 { weights[size, default: 0] += weight }
    }
    if weights.isEmpty { return nil }
    self.init(weights)
  }

  package var isConstant: Bool { sizes.count == 1 }

  /// A warning if `count` records are too few to have these proportions.
  package func distortion(count: UInt64) -> String? {
    guard (1...1 << 20).contains(count) else { return nil }
    let actual = (0..<count).reduce(0) { $0 + size(of: $1) } / Int(count)
    guard abs(actual - mean) > 1 + mean / 10 else { return nil }
    return "too few records for the value sizes \(name): their mean is \(actual) bytes instead of \(mean); raise 'n'"
  }

  /// Multiples of the golden ratio spread evenly, so even a few records have the right proportions.
  package func size(of id: UInt64) -> Int { size(at: Double((id &* 0x9E37_79B9_7F4A_7C15) >> 11) * 0x1p-53) }

  /// The size that this fraction of the records does not exceed.
  package func size(at fraction: Double) -> Int { sizes[firstIndex(below: sizes.count - 1) { shares[$0] > fraction }] }
}
