// Gets of one key at the latest revision. They neither allocate nor lock, and copy the stored fields at most once.
import CNeedletail
import NeedletailBackend
import NeedletailSystem

extension Store {
  @inline(__always)
  func pointGet(_ view: SnapshotView, _ query: RangeQuery, into out: inout OutBuffer) throws(MVCCError) {
    let record = query.key.count <= keyLimit ? try view.tree(current).find(query.key) : nil
    try append(query.key, record, revision: view.word(StoreWord.revision), term: query.term, to: &out)
  }

  /// The single-key form of the batched `find`.
  @inline(__always)
  package func find(_ view: SnapshotView, _ key: UnsafeRawBufferPointer, into record: inout UnsafeRawBufferPointer?)
    -> Bool
  {
    guard key.count <= keyLimit else { return false }
    do { record = try view.tree(current).get(key) } catch { return false }
    return true
  }

  /// Finds the records of several plain gets at once, so that their cache misses overlap. The keys must not be empty or
  /// longer than `keyLimit`. Returns false if any lookup fails. The caller then runs each as a single get, which
  /// reports its own error.
  package func find(
    _ view: SnapshotView, _ keys: UnsafeBufferPointer<UnsafeRawBufferPointer>,
    into records: UnsafeMutablePointer<UnsafeRawBufferPointer?>
  ) -> Bool {
    do { try view.tree(current).get(keys, into: records) } catch { return false }
    // Prefetch the records, which are copied next. The engine does not, because most of its callers read less.
    for i in 0..<keys.count {
      guard let start = records[i]?.baseAddress else { continue }
      for line in 1..<5 { nt_prefetch(start + 64 &* line) }
    }
    return true
  }

  /// Appends the RangeResponse body of a plain get. `record` is nil if the key does not exist.
  @inline(__always)
  package func append(
    _ key: UnsafeRawBufferPointer, _ record: UnsafeRawBufferPointer?, revision: UInt64, term: UInt64,
    to out: inout OutBuffer
  ) throws(MVCCError) {
    guard let record else {
      let start = out.reserve(ResponseHeaderEncoder.maxSize)
      out.advance(header.write(start, revision: revision, term: term) - start)
      return
    }
    let fields = UnsafeRawBufferPointer(rebasing: record[(try VersionHeader.size(of: record))...])
    let start = out.reserve(ResponseHeaderEncoder.maxSize &+ keyValueOverhead &+ key.count &+ fields.count &+ 2)
    var at = header.write(start, revision: revision, term: term)
    at = writeKeyValue(at, tag: ResponseTag.rangeKVs, key: key, fields: fields)
    at = writeByte(1, writeByte(ResponseTag.rangeCount, at))
    out.advance(at - start)
  }

  /// Appends the start of what `append` would write. The caller completes it with the returned fields, which point into
  /// the mapping, followed by `getEnd`.
  package func appendStart(
    _ key: UnsafeRawBufferPointer, _ record: UnsafeRawBufferPointer, revision: UInt64, term: UInt64,
    to out: inout OutBuffer
  ) throws(MVCCError) -> UnsafeRawBufferPointer {
    let fields = UnsafeRawBufferPointer(rebasing: record[(try VersionHeader.size(of: record))...])
    let start = out.reserve(ResponseHeaderEncoder.maxSize + keyValueOverhead + key.count)
    let at = header.write(start, revision: revision, term: term)
    out.advance(writeKey(at, tag: ResponseTag.rangeKVs, key: key, fieldsSize: fields.count) - start)
    return fields
  }

  /// The field `count` of a RangeResponse, with the value 1.
  package static var getEnd: UnsafeRawBufferPointer {
    let bytes: StaticString = "\u{20}\u{01}"
    return UnsafeRawBufferPointer(start: bytes.utf8Start, count: bytes.utf8CodeUnitCount)
  }
}
