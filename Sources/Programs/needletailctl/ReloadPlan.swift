// Finds the writes that make the keys under a prefix equal to an input. It changes nothing on the server.
//
// The input is sorted, and merged with the server's keys at one revision. The sorted input and the writes are stored in
// temporary files, so memory does not grow with either side.

import Glibc
import NeedletailClient
import NeedletailDumps
import NeedletailSnapshot
import NeedletailSnapshotTools

final class ReloadPlan {
  typealias Pair = (key: [UInt8], value: [UInt8])

  private(set) var added = 0
  private(set) var changed = 0
  private(set) var deleted = 0
  /// The number of keys that the server has under the prefix.
  private(set) var existing = 0
  /// The largest put, which is not among `puts`.
  private(set) var largestPut: Pair?

  let puts: RowFile
  /// Keys with empty values.
  let deletions: RowFile
  private let prefix: [UInt8]
  private let input: SortedRows

  /// Reads and validates the whole input.
  init(_ file: InputFile, prefix: [UInt8], _ progress: ProgressLine) throws(Failure) {
    self.prefix = prefix
    (puts, deletions) = (try TemporaryRows.makeFile(), try TemporaryRows.makeFile())
    let sorter = RowSorter(try TemporaryRows.makeFile())
    let records = InputRecords(file)
    while try records.next() {
      try records.reader.withEntry { (key, value) throws(Failure) in
        guard !key.isEmpty else { throw records.failure("the key is empty") }
        guard key.starts(with: prefix) else {
          throw records.failure("key \(quotedKey(key)) does not begin with the prefix \(quotedKey(prefix))")
        }
        do throws(SnapshotError) { try sorter.add(key: key, value: value) } catch { throw TemporaryRows.failure(error) }
      }
      progress.show(lines: sorter.count, of: file)
    }
    do { input = try sorter.sorted() } catch { throw TemporaryRows.failure(error) }
  }

  func compare(with client: BlockingClient, _ progress: ProgressLine) throws(Failure) {
    var fileError: SnapshotError?
    do {
      try client.readRange(RangeRequest(.prefix(prefix))) { pairs in
        do throws(SnapshotError) { for pair in pairs { try compare(pair) } } catch { fileError = error }
        progress.show("compared \(existing) keys")
        return fileError == nil
      }
    } catch { throw .client(error) }
    do throws(SnapshotError) {
      if let fileError { throw fileError }
      while let pair = try nextPair() {
        try put(pair, isNew: true)
        progress.show("found \(added) new keys")
      }
    } catch { throw TemporaryRows.failure(error) }
  }

  private func compare(_ stored: KeyValue) throws(SnapshotError) {
    existing += 1
    while let key = input.nextKey, !stored.key.lexicographicallyPrecedes(key), let pair = try nextPair() {
      guard key == stored.key else {
        try put(pair, isNew: true)
        continue
      }
      // A key with a lease would expire although the input has it. The put detaches the lease.
      if pair.value != stored.value || stored.lease != 0 { try put(pair, isNew: false) }
      return
    }
    deleted += 1
    try deletions.append(key: stored.key, value: [])
  }

  /// The last line with a key wins.
  private func nextPair() throws(SnapshotError) -> Pair? {
    while let pair = try input.next() {
      if pair.key != input.nextKey { return pair }
    }
    return nil
  }

  private func put(_ pair: Pair, isNew: Bool) throws(SnapshotError) {
    if isNew { added += 1 } else { changed += 1 }
    guard let largest = largestPut else { return largestPut = pair }
    let isLarger = pair.key.count + pair.value.count > largest.key.count + largest.value.count
    if isLarger { largestPut = pair }
    let other = isLarger ? largest : pair
    try puts.append(key: other.key, value: other.value)
  }
}

/// The temporary files of a reload.
enum TemporaryRows {
  static func makeFile() throws(Failure) -> RowFile {
    do { return try RowFile(beside: temporaryDirectory() + "/needletailctl") } catch { throw failure(error) }
  }

  static func failure(_ error: SnapshotError) -> Failure {
    let why =
      switch error {
      case .io(_, _, let code): ClientError.systemText(code)
      case .noSpace: ClientError.systemText(ENOSPC)
      default: error.description
      }
    return .message(
      "can't use a temporary file in \(temporaryDirectory()): \(why); set TMPDIR to a directory with space for twice the input"
    )
  }
}

/// The start of a key, for a message.
func quotedKey(_ key: some Collection<UInt8>) -> String {
  let shownMax = 100
  let text = String(decoding: key.prefix(shownMax), as: UTF8.self).escapingControls
  return "\"\(text)\(key.count > shownMax ? "..." : "")\""
}
