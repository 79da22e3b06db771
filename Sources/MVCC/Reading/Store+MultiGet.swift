// The fast path for a transaction of plain gets. The keys are looked up together, and each key-value pair is copied
// once, to its final position in the response.
import NeedletailBackend
import NeedletailSystem
import NeedletailMessages

extension Store {
  /// Evaluates a comparison of a single key.
  package func holds(_ comparison: Comparison, _ view: SnapshotView) throws(MVCCError) -> Bool {
    try comparison.holds(
      forRecord: comparison.key.count <= keyLimit ? try view.tree(current).find(comparison.key) : nil)
  }

  /// Appends the same TxnResponse body as `readTransaction`. Returns false and leaves `out` unchanged if the body would
  /// exceed `bytesMax` or a lookup fails. The caller then takes the general transaction path.
  package func read(
    _ view: SnapshotView, _ gets: MultiGet.Branch, _ holds: Bool, term: UInt64, bytesMax: Int, into out: inout OutBuffer
  ) -> Bool {
    let mark = out.count
    let start = out.reserve(ResponseHeaderEncoder.maxSize)
    out.advance(header.write(start, revision: view.word(StoreWord.revision), term: term) - start)
    TransactionResponseEncoder.appendBranch(holds, to: &out)
    let end = mark + min(bytesMax, inlineLimit, bufferedResponseLimit)
    let isWhole = withUnsafeTemporaryAllocation(of: UnsafeRawBufferPointer.self, capacity: 16) { keys in
      var gets = gets
      while true {
        var count = 0
        while count < keys.count, let get = gets.next() {
          keys[count] = get.key
          count += 1
        }
        if count == 0 { return true }
        guard appendParts(view, UnsafeBufferPointer(rebasing: keys[..<count]), end: end, to: &out) else { return false }
      }
    }
    if !isWhole { out.truncate(to: mark) }
    return isWhole
  }

  /// Appends the ResponseOps of up to 16 plain gets. False if they would pass the offset `end`, or a lookup fails.
  func appendParts(
    _ view: SnapshotView, _ keys: UnsafeBufferPointer<UnsafeRawBufferPointer>, end: Int, to out: inout OutBuffer
  ) -> Bool {
    withUnsafeTemporaryAllocation(of: UnsafeRawBufferPointer?.self, capacity: keys.count) { records in
      guard let records = records.baseAddress, find(view, keys, into: records) else { return false }
      let revision = view.word(StoreWord.revision)
      for i in keys.indices {
        guard out.count + keys[i].count + (records[i]?.count ?? 0) <= end else { return false }
        do throws(MVCCError) { try appendPart(keys[i], records[i], revision, to: &out) } catch { return false }
      }
      return out.count <= end
    }
  }

  /// Appends the ResponseOp of a plain get.
  @inline(__always)
  func appendPart(
    _ key: UnsafeRawBufferPointer, _ record: UnsafeRawBufferPointer?, _ revision: UInt64, to out: inout OutBuffer
  ) throws(MVCCError) {
    var size = 3 &+ varintSize(revision)
    var fields: UnsafeRawBufferPointer?
    if let record {
      let found = UnsafeRawBufferPointer(rebasing: record[(try VersionHeader.size(of: record))...])
      size &+= keyValueSize(key: key.count, fields: found.count) &+ 2
      fields = found
    }
    let start = out.reserve(TransactionResponseEncoder.headSize(size) &+ size)
    var at = header.write(TransactionResponseEncoder.writeHead(.range, size, start), revision: revision, .part)
    if let fields {
      at = writeKeyValue(at, tag: ResponseTag.rangeKVs, key: key, fields: fields)
      at = writeByte(1, writeByte(ResponseTag.rangeCount, at))
    }
    out.advance(at - start)
  }
}
