// A transaction of plain gets: they are looked up together, and each pair is copied once, to its place in the answer.
import NeedletailBackend
import NeedletailBytes
import NeedletailMessages

extension Store {
  /// Appends the TxnResponse body that `readTransaction` would. False, and nothing is left behind, where it would have more than
  /// `bytesMax` or a key needs an error: then it is a transaction like any other.
  package func read(
    _ view: SnapshotView, _ gets: MultiGet, term: UInt64, bytesMax: Int, into out: inout OutBuffer
  ) -> Bool {
    let mark = out.count
    let start = out.reserve(AnswerHeader.maxSize)
    out.advance(header.write(start, revision: view.word(StoreWord.revision), term: term) - start)
    TransactionAnswer.appendBranch(true, to: &out)
    let end = mark + min(bytesMax, inlineLimit, wholeAnswerLimit)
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

  private func appendParts(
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

  @inline(__always)
  private func appendPart(
    _ key: UnsafeRawBufferPointer, _ record: UnsafeRawBufferPointer?, _ revision: UInt64, to out: inout OutBuffer
  ) throws(MVCCError) {
    var size = 3 &+ varintSize(revision)
    var fields: UnsafeRawBufferPointer?
    if let record {
      let found = UnsafeRawBufferPointer(rebasing: record[(try VersionHead.size(of: record))...])
      size &+= keyValueSize(key: key.count, fields: found.count) &+ 2
      fields = found
    }
    let start = out.reserve(TransactionAnswer.headSize(size) &+ size)
    var at = header.write(TransactionAnswer.writeHead(.range, size, start), revision: revision, .part)
    if let fields {
      at = writeKeyValue(at, tag: AnswerTag.rangeKVs, key: key, fields: fields)
      at = writeByte(1, writeByte(AnswerTag.rangeCount, at))
    }
    out.advance(at - start)
  }
}
