// A queue key, as the calls of one member know it. Calls with the same name and lease share the key, also across
// members: a client that gives up at one member retries at another.
//
// Once a call has won, no other call's cleanup may delete the key, however long that cleanup is delayed. The create
// revision cannot ensure that, because the winner shares it. So the mod revision names the key's current user:
//
// 1. Every call writes the key when it enters the queue, even if the key exists.
// 2. A cleanup deletes the key only if the last write is still this member's.
// 3. A call wins only in a view in which the last write is this member's, or else after another write of its own.
// 4. A member cleans up only if no call can have won up to its last write: it has created the key, or has seen it
//    behind another key since. A key that is first stays first.
//
// By 4, a call at another member wins in a view after that write. By 3, it has then written the key again, so by 2 the
// cleanup fails. At this member, a cleanup begins only when no call uses the key, and a later call writes it again.
import NeedletailMessages

struct SharedKey {
  struct Write {
    let place: QueueEntry
    let modRevision: Int64
  }

  /// The calls that use the key. An abandoned call counts until the result of its write is known.
  var callCount = 0
  /// A cleanup is in flight, or waits for its retry.
  var isBeingDeleted = false
  /// The latest write of this member's calls.
  private(set) var written: Write?
  /// Rule 4.
  private var isDisposable = false

  /// The write that a cleanup may compare with. Nil if the key must stay.
  var disposableWrite: Write? { isDisposable ? written : nil }

  /// `replaced` is nil if the write has created the key. A replica reports results in any order.
  mutating func wrote(_ write: Write, replacing replaced: KeyValue?) {
    guard write.modRevision > written?.modRevision ?? 0 else { return }
    // Without another write in between, no other member's call has used the key.
    let isUnshared = replaced.map { isDisposable && $0.modRevision == written?.modRevision } ?? true
    isDisposable = isUnshared || mutant(.adopterAlwaysCleansUp)
    written = write
  }

  mutating func sawBehindAnother() { isDisposable = true }

  /// A call has won, or the key is to outlive the server.
  mutating func keep() { isDisposable = false }

  /// The key with this create revision no longer exists.
  mutating func lost(_ place: QueueEntry) { if place.revision == written?.place.revision { isDisposable = false } }

  /// The cleanup of `write` has a final result.
  mutating func endCleanup(of write: Write) {
    isBeingDeleted = false
    if write.modRevision == written?.modRevision { isDisposable = false }
  }
}
