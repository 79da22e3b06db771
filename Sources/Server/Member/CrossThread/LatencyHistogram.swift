// A histogram of nanoseconds with exact counts at every power of two, and at up to one further bound between two of them.
// One thread records, others read.
import CNeedletail

/// A trivial handle on `wordCount` words: three for each octave, then the sum. An octave ends with a power of two. Its
/// words are its further bound or 0, the count up to that bound, and the count above it.
/// Sendable: every word has one writer, and all use relaxed atomics.
@usableFromInline
package struct LatencyHistogram: @unchecked Sendable {
  @inlinable static var octaveCount: Int { 65 }
  @inlinable package static var wordCount: Int { 3 * octaveCount + 1 }

  @usableFromInline let words: UnsafeMutablePointer<UInt64>

  /// `words` must belong to an initialized histogram.
  @inlinable
  package init(_ words: UnsafeMutablePointer<UInt64>) { self.words = words }

  /// Initializes an empty histogram in the caller's memory.
  package static func initialize(_ words: UnsafeMutablePointer<UInt64>, _ bounds: BucketBounds) {
    words.initialize(repeating: 0, count: wordCount)
    for bound_ns in bounds.list_ns {
      precondition(words[3 * octave(bound_ns)] == 0, "two bounds in one octave")
      words[3 * octave(bound_ns)] = bound_ns
    }
  }

  /// Allocates a histogram. Its owner frees it.
  package init(_ bounds: BucketBounds) {
    words = .allocate(capacity: LatencyHistogram.wordCount)
    LatencyHistogram.initialize(words, bounds)
  }

  package func free() { words.deallocate() }

  @inlinable
  package func record(_ value_ns: UInt64, times: UInt64) {
    let octave = words + 3 &* LatencyHistogram.octave(value_ns)
    nt_counter_add(octave + (value_ns <= octave.pointee ? 1 : 2), times)
    nt_counter_add(words + 3 * LatencyHistogram.octaveCount, value_ns &* times)
  }

  /// The smallest n with `value` <= 2^n.
  @inlinable
  static func octave(_ value: UInt64) -> Int { 64 &- (max(value, 1) &- 1).leadingZeroBitCount }
}

/// The sum of histograms with the same bounds, at one moment.
package struct LatencySum {
  package struct Bucket {
    package let bound_ns: UInt64
    /// The number of values up to and including the bound.
    package let count: UInt64
  }

  private var octaves = [(bound_ns: UInt64, below: UInt64, above: UInt64)](
    repeating: (0, 0, 0), count: LatencyHistogram.octaveCount)
  package private(set) var sum_ns: UInt64 = 0
  package private(set) var count: UInt64 = 0

  package init() {}

  package init(_ histogram: LatencyHistogram) { add(histogram) }

  package mutating func add(_ histogram: LatencyHistogram) {
    for i in octaves.indices {
      let words = histogram.words + 3 * i
      let (below, above) = (nt_counter_read(words + 1), nt_counter_read(words + 2))
      octaves[i] = (words.pointee, octaves[i].below + below, octaves[i].above + above)
      count += below + above
    }
    sum_ns &+= nt_counter_read(histogram.words + 3 * octaves.count)
  }

  /// In ascending order: the histogram's `BucketBounds`, and 2^n ns for each n of `exponents`.
  package func buckets(exponents: Range<Int>) -> [Bucket] {
    var (buckets, count) = ([Bucket](), UInt64(0))
    for (exponent, octave) in octaves.enumerated() {
      count += octave.below
      if octave.bound_ns != 0 { buckets.append(Bucket(bound_ns: octave.bound_ns, count: count)) }
      count += octave.above
      if exponents.contains(exponent) { buckets.append(Bucket(bound_ns: 1 << UInt64(exponent), count: count)) }
    }
    return buckets
  }
}
