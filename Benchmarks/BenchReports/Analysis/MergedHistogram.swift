// Percentiles of all requests, from the histograms that result lines carry.
import CZlib
import Foundation

/// The histograms of several repetitions, in nanoseconds. They stay separable, so that repetitions can be resampled.
struct MergedHistogram {
  /// The value of each bucket that any repetition uses, ascending.
  private let values: [Double]
  /// For each repetition, the number of requests up to each of these buckets.
  private let cumulative: [[Double]]

  /// Nil if a text is not a histogram, or if all are empty.
  init?(_ texts: [String]) {
    let decoded = texts.compactMap(Self.counts)
    let buckets = Set(decoded.flatMap(\.keys)).sorted()
    guard decoded.count == texts.count, !buckets.isEmpty else { return nil }
    values = buckets.map(Self.middle)
    cumulative = decoded.map { counts in
      var sum = 0.0
      return buckets.map { bucket in
        sum += counts[bucket] ?? 0
        return sum
      }
    }
  }

  /// The latency that the fraction `slower` of all requests exceeds. Nil if fewer than ten requests are slower, because
  /// the value would be noise.
  func value(slower: Double) -> Double? {
    let all = Array(cumulative.indices)
    return count(all, values.count - 1) * slower >= 10 - 1e-6 ? value(slower: slower, of: all) : nil
  }

  /// The percentile over the given repetitions, without a minimum sample count. Nil if they have no requests.
  func value(slower: Double, of repetitions: [Int]) -> Double? {
    var (low, high) = (0, values.count - 1)
    let total = count(repetitions, high)
    if total == 0 { return nil }
    let rank = max(1e-6, total * (1 - slower) - 1e-6)
    while low < high {
      let middle = (low + high) / 2
      if count(repetitions, middle) < rank { low = middle + 1 } else { high = middle }
    }
    return values[low]
  }

  /// Values at the percentiles 1 − 10^(−i / 20). page.js assumes this step.
  var curve: [Double] {
    var curve: [Double] = []
    while let next = value(slower: pow(10, -0.05 * Double(curve.count))) { curve.append(next) }
    return curve
  }

  private func count(_ repetitions: [Int], _ bucket: Int) -> Double {
    repetitions.reduce(0) { $0 + cumulative[$1][bucket] }
  }

  /// Counts by bucket, from HdrHistogram's compressed V2 encoding with two significant digits.
  private static func counts(_ text: String) -> [Int: Double]? {
    guard let whole = Data(base64Encoded: text), whole.count > 8 else { return nil }
    // The buffer is ten times the largest size of a histogram with latencies of up to a minute.
    let plain = [UInt8](unsafeUninitializedCapacity: 1 << 18) { buffer, count in
      var length = UInt(buffer.count)
      let status = uncompress(buffer.baseAddress, &length, Array(whole.dropFirst(8)), UInt(whole.count - 8))
      count = status == Z_OK ? Int(length) : 0
    }
    guard plain.count >= 40, plain[0..<4] == [0x1C, 0x84, 0x93, 0x13], plain[15] == 2 else { return nil }
    var counts: [Int: Double] = [:]
    var (index, number, shift) = (0, UInt64(0), UInt64(0))
    for byte in plain[40...] {
      number |= UInt64(byte & 127) << shift
      shift += 7
      if byte >= 128, shift < 63 { continue }
      let count = Int64(bitPattern: number >> 1) ^ -Int64(bitPattern: number & 1)
      if count > 0 { counts[index] = Double(count) }
      index += count < 0 ? Int(min(count.magnitude, 10_000)) : 1
      if index > 10_000 { return nil }
      (number, shift) = (0, 0)
    }
    return counts
  }

  /// Buckets hold single values up to 256. Above that, each power of two has 128 buckets.
  private static func middle(of index: Int) -> Double {
    let power = max(0, index / 128 - 1)
    return max(1, (Double(index - 128 * power) + (power == 0 ? 0 : 0.5)) * pow(2, Double(power)))
  }
}
