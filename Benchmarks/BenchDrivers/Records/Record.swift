// The records of the current dataset, for engines and servers alike. A record's ID is its position in key order.
//
// Keys come from a table or are computed, and so do values. By default, record `id` has the key "/registry/pods/%09d" of
// 2·id, and its value has the 32 words mix64(id·32 + j).
import CNeedletail

package typealias Bytes = UnsafeRawBufferPointer

/// The unsafe globals are set only while no other thread uses them.
package enum Record {
  @exclusivity(unchecked) package nonisolated(unsafe) private(set) static var dataset = Dataset()
  @exclusivity(unchecked) package nonisolated(unsafe) private(set) static var count = UInt64.max
  /// The lengths of the longest key and value.
  @exclusivity(unchecked) package nonisolated(unsafe) private(set) static var keyLengthMax = 24
  @exclusivity(unchecked) package nonisolated(unsafe) private(set) static var valueLengthMax = 256
  /// The mean lengths.
  @exclusivity(unchecked) package nonisolated(unsafe) private(set) static var keyLength = 24
  @exclusivity(unchecked) package nonisolated(unsafe) private(set) static var valueLength = 256
  /// The bytes of all keys and values. For generated records it is derived from the mean lengths.
  package nonisolated(unsafe) private(set) static var totalBytes = 0
  /// The end of the range of all keys.
  @exclusivity(unchecked) nonisolated(unsafe) private(set) static var prefixEnd: [UInt8] = []
  /// False for a running cluster's own data, which may change at any time.
  @exclusivity(unchecked) package nonisolated(unsafe) private(set) static var isKnown = true
  /// Nil if the keys are computed.
  @exclusivity(unchecked) package nonisolated(unsafe) private(set) static var table: RecordTable?
  /// The keys of the test `get`, if they come from a file.
  package nonisolated(unsafe) private(set) static var requests: Requests?
  /// Set for the floor server, which returns a constant value: see FloorCommand.swift.
  @exclusivity(unchecked) nonisolated(unsafe) static var checksOnlyLength = false
  /// Set for reads that are not warm: see `digest`.
  @exclusivity(unchecked) nonisolated(unsafe) static var touchesEveryPage = false
  /// The table's entries, for its keys and for its values. Reading them needs no reference counting.
  @exclusivity(unchecked) nonisolated(unsafe) private static var keys: UnsafePointer<RecordTable.Entry>?
  @exclusivity(unchecked) nonisolated(unsafe) private static var values: UnsafePointer<RecordTable.Entry>?
  @exclusivity(unchecked) nonisolated(unsafe) private static var absentKeys: UnsafePointer<RecordTable.Entry>?
  @exclusivity(unchecked) nonisolated(unsafe) private static var layout = KeyLayout(Dataset())
  /// Nil if all generated values have one size.
  @exclusivity(unchecked) nonisolated(unsafe) private static var sizes: ValueSizes?

  package static var length: Int { keyLength + valueLength }

  /// Reads or generates the dataset's table, if it has one. `existing` has a target's own keys.
  package static func use(_ dataset: Dataset, existing: RecordTable? = nil) throws {
    (table, keys, values, requests) = (nil, nil, nil, nil)
    table = try existing ?? dataset.makeTable()
    (self.dataset, layout, isKnown) = (dataset, KeyLayout(dataset), dataset.source != .existing)
    let stored = dataset.source == .generated ? nil : table
    (keys, values) = (table?.entries.baseAddress, stored?.entries.baseAddress)
    sizes = dataset.valueSizes.isConstant ? nil : dataset.valueSizes
    count = table.map { UInt64($0.entries.count) } ?? dataset.count
    (keyLength, keyLengthMax) = table?.lengths { $0.key } ?? (layout.length, layout.length)
    (valueLength, valueLengthMax) = stored?.lengths { $0.value } ?? (dataset.valueSizes.mean, dataset.valueSizes.max)
    totalBytes = stored?.entries.reduce(0) { $0 + $1.key.count + $1.value.count } ?? Int(count) * length
    // UTF-8 has no byte 0xFF, so this cannot overflow. A range end of "\0" means no upper bound.
    prefixEnd = dataset.keyPrefix.utf8.dropLast() + [dataset.keyPrefix.utf8.last.map { $0 + 1 } ?? 0]
    guard let path = dataset.requests else { return }
    // A data file's keys get the prefix, so the requests for them need it too.
    let read = try Requests(
      path: path, prefix: dataset.file == nil ? "" : dataset.keyPrefix, keyLengthMax: dataset.keyLengthMax)
    (requests, absentKeys) = (read, read.table.entries.baseAddress)
    keyLengthMax = max(keyLengthMax, read.table.lengths { $0.key }.max)
  }

  /// Whether the ID stands for a requested key that no record has. Such an ID has a key, but no value.
  @inline(__always) static func isAbsent(_ id: UInt64) -> Bool { id >> 63 != 0 }

  /// Nil for a computed key.
  @inline(__always) private static func keyEntry(_ id: UInt64) -> UnsafePointer<RecordTable.Entry>? {
    isAbsent(id) ? absentKeys?.advanced(by: Int(~id)) : keys?.advanced(by: Int(id))
  }

  @inline(__always) package static func keyLength(of id: UInt64) -> Int { keyEntry(id)?.pointee.key.count ?? keyLength }

  @inline(__always) package static func valueLength(of id: UInt64) -> Int {
    values?[Int(id)].value.count ?? sizes?.size(of: id) ?? valueLength
  }

  package static func length(of id: UInt64) -> Int { keyLength(of: id) + valueLength(of: id) }

  @inline(__always) static func prefetchEntry(of id: UInt64) { if let entry = keyEntry(id) { nt_prefetch(entry) } }

  /// Prefetches the key, and the parts of a stored value that `check` reads. It reads the record's entry.
  @inline(__always) static func prefetchBytes(of id: UInt64) {
    func prefetchEnds(_ bytes: Bytes?) {
      guard let bytes, let start = bytes.baseAddress else { return }
      nt_prefetch(start)
      nt_prefetch(start + (bytes.count &- 1))
    }
    let entry = keyEntry(id)?.pointee
    prefetchEnds(entry?.key)
    if values != nil { prefetchEnds(entry?.value) }
  }

  /// Returns the key's length.
  @inline(__always) @discardableResult
  static func writeKey(id: UInt64, to destination: UnsafeMutableRawPointer) -> Int {
    keyEntry(id)?.pointee.key.copy(to: destination) ?? layout.write(number: 2 * id, to: destination)
  }

  /// Writes a key that is not stored, and follows record `id` closely. Returns its length, at most `keyLengthMax` + 1.
  static func writeMissingKey(after id: UInt64, to destination: UnsafeMutableRawPointer) -> Int {
    guard let keys else { return layout.write(number: 2 * id + 1, to: destination) }
    var next = Int(id)
    while true {
      let length = keys[next].key.copy(to: destination) + 1
      destination.storeBytes(of: 0, toByteOffset: length - 1, as: UInt8.self)
      next += 1
      // Only the next record can have this key.
      if next == count || keys[next].key.compare(Bytes(start: destination, count: length)) != 0 { return length }
    }
  }

  /// Returns the value's length.
  static func writeValue(id: UInt64, to destination: UnsafeMutableRawPointer) -> Int {
    if let values { return values[Int(id)].value.copy(to: destination) }
    let length = valueLength(of: id)
    for j in 0..<length / 8 {
      destination.storeBytes(of: word(j, of: id).littleEndian, toByteOffset: j * 8, as: UInt64.self)
    }
    for offset in length / 8 * 8..<length { destination.storeBytes(of: 0, toByteOffset: offset, as: UInt8.self) }
    return length
  }

  @inline(__always)
  private static func word(_ index: Int, of id: UInt64) -> UInt64 {
    mix64(id &* UInt64(valueLengthMax / 8) &+ UInt64(index))
  }

  /// Throws unless a value from a server has the record's length and its first and last word.
  @inline(__always)
  package static func check(_ value: Bytes, id: UInt64) throws {
    // The key is absent, or a workload's insert is still in flight.
    guard id < count || !value.isEmpty else { return }
    guard !isAbsent(id) else { throw BenchError("a key of the requests file has a value that was never written") }
    guard value.count == valueLength(of: id) else {
      throw BenchError("record \(id): a value of \(value.count) bytes instead of \(valueLength(of: id))")
    }
    guard value.count >= 8, !checksOnlyLength else { return }
    @inline(__always) func isRight(_ index: Int) -> Bool {
      let stored = values?[Int(id)].value.loadUnaligned(fromByteOffset: 8 * index, as: UInt64.self)
      return value.loadUnaligned(fromByteOffset: 8 * index, as: UInt64.self) == stored
        ?? word(index, of: id).littleEndian
    }
    guard isRight(0), isRight(value.count / 8 - 1) else {
      throw BenchError("record \(id): the value differs from the one that was written")
    }
  }

  /// A value's contribution to the checksum. It reads both ends, which detects an incomplete value. It skips the
  /// middle, because reading that is the application's cost, not the engine's.
  ///
  /// In a store that is not warm, a mapped value costs a fault for each page. Skipping the middle would spare LMDB the
  /// reads that the other engines do.
  @inline(__always)
  static func digest(_ value: UnsafeRawPointer, _ length: Int) -> UInt64 {
    guard length >= 8 else { return UInt64(truncatingIfNeeded: length) }
    if _slowPath(length > pageBytes), touchesEveryPage { touch(value, length) }
    let first = value.loadUnaligned(as: UInt64.self)
    let last = value.loadUnaligned(fromByteOffset: length &- 8, as: UInt64.self)
    return first &+ (last &* 31) &+ UInt64(truncatingIfNeeded: length)
  }

  private static let pageBytes = 4096

  @inline(never)
  private static func touch(_ value: UnsafeRawPointer, _ length: Int) {
    @inline(never) @_optimize(none) func keep(_: UInt8) {}
    keep(stride(from: 0, to: length, by: pageBytes).reduce(0) { $0 &+ value.load(fromByteOffset: $1, as: UInt8.self) })
  }

  /// A scanned key's contribution to the checksum. It uses the last bytes, which differ between records.
  @inline(__always)
  static func digest(key: UnsafeRawPointer, _ length: Int) -> UInt64 {
    length >= 8 ? key.loadUnaligned(fromByteOffset: length &- 8, as: UInt64.self) &* 7 : 0
  }
}
