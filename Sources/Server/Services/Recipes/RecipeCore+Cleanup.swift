// Deletes the keys of calls that ended without winning, so that they do not block the queue. See `SharedKey`.
import NeedletailMessages

extension RecipeCore {
  /// Does nothing while a call uses the key.
  func cleanUp(_ key: [UInt8]) {
    guard let shared = keys[key], shared.callCount == 0, !shared.isBeingDeleted else { return }
    guard let write = shared.disposableWrite else { return keys[key] = nil }
    keys[key]?.isBeingDeleted = true
    let deletion =
      mutant(.cleanupComparesCreation) ? write.place.resigning : write.place.leaving(writtenAt: write.modRevision)
    let number = nextNumber()
    if let rejection = propose(.transaction(deletion), number, by: write.place.caller) {
      cleanedUp(write, unless: rejection)
    } else {
      cleanups[number] = write
    }
  }

  /// Retries after a transient error. After any other error, the key remains until its lease expires.
  func cleanedUp(_ write: SharedKey.Write, unless error: StatusError?) {
    if let error {
      if error.isTransient { return retries.append(.cleanup(key: write.place.key)) }
      logger.warning("failed to delete a lock or election key", metadata: ["why": "\(error)"])
    }
    keys[write.place.key]?.endCleanup(of: write)
    cleanUp(write.place.key)
  }

  func repeatCleanup(of key: [UInt8]) {
    keys[key]?.isBeingDeleted = false
    cleanUp(key)
  }
}
