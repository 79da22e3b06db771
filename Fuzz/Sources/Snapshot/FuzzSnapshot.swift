// A snapshot file whose header and records are changed, and packed anew with right checksums and digest. Looking at it and
// restoring it must end in a database or a typed error.

import Glibc

@testable import NeedletailBackend
@testable import NeedletailSnapshot

func fuzzSnapshot(_ bytes: UnsafeRawBufferPointer) {
  var input = Input(bytes)
  var parts = SnapshotParts.sound
  let changes = input.byte() & 15
  for _ in 0..<changes { parts.change(&input) }
  let path = Scratch.path("snapshot")
  Scratch.write(parts.packed(), to: path)
  defer { unlink(path) }
  do { try SnapshotReader(path).verify() } catch { precondition(changes > 0, "a valid snapshot is rejected: \(error)") }
  _ = PartialSnapshot.sound(path)
  restore(path, isValid: changes == 0)
}

/// What was restored is a sound database.
private func restore(_ path: String, isValid: Bool) {
  let restored = Scratch.path("restored")
  defer { unlink(restored) }
  do throws(SnapshotError) { try Database.restore(path, to: restored) } catch {
    return precondition(!isValid, "a valid snapshot is not restored: \(error)")
  }
  do {
    let database = try Database.open(restored)
    let report = try database.check()
    if !report.isClean { fatalError("restored as \(report.problems)") }
    database.close()
  } catch {
    fatalError("a restored database does not open: \(error)")
  }
}
