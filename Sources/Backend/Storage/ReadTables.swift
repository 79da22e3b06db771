// The tables that a process's readers keep for a file. Gets use them without a lock, so their addresses never change.
// They take memory as the file grows.

/// A trivial handle. Its owner calls `free`.
struct ReadTables {
  /// Nil if `DatabaseOptions.verifiesReads` is off.
  let verified: VerifiedPages?
  private let shift: UInt64

  /// `newest`: the transaction that the database was opened at.
  init(_ geometry: PageGeometry, fileSize: UInt64, pagesMax: UInt64, newest: UInt64, _ options: DatabaseOptions)
    throws(DatabaseError)
  {
    shift = geometry.shift
    verified = options.verifiesReads ? try VerifiedPages(pages: fileSize >> shift, of: pagesMax, newest: newest) : nil
  }

  /// Must succeed before a snapshot can refer to the pages of a grown file. Any thread may call it.
  func cover(fileSize: UInt64) throws(DatabaseError) {
    if !mutant(.grownFileNotCovered) { try verified?.cover(pages: fileSize >> shift) }
  }

  func free() { verified?.free() }
}
