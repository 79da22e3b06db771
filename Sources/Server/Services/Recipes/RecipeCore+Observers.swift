// Election observers. Each receives the current leader and every change, only as fast as its client reads.
//
// An observer tracks the first revision that it has not seen. If its client stops reading, the observer cancels its
// watch. It resumes from that revision once at most half of its budget is unread. Revisions that were compacted
// meanwhile are skipped.
import NeedletailMVCC
import NeedletailMember
import NeedletailMessages

extension RecipeCore {
  func observe(_ name: [UInt8], _ stream: ResponseStream, _ caller: Caller?) {
    delivery(for: stream).addConsumed(stream, requests: 1)
    let observer = LeaderObserver(stream, name: name, by: caller)
    observers[ObjectIdentifier(stream)] = observer
    // Wait for ReadIndex, or a client of a lagging member would see stale leaders.
    inbox.afterReadIndex { [post] in post(.observerConfirmed(stream, unless: $0)) }
  }

  func confirmed(_ stream: ResponseStream, unless rejection: StatusError?) {
    guard let observer = observers[ObjectIdentifier(stream)] else { return }
    if let rejection { end(observer, rejection) } else { look(observer) }
  }

  /// Sends the current leader and starts watching.
  func look(_ observer: LeaderObserver) {
    do throws(StatusError) {
      try withView { (view) throws(StatusError) in
        try host.authorizeObserver(of: Array(observer.prefix.dropLast()), observer.caller)
        let oldest = try store.oldestPair(view, observer.prefix, observer.prefixEnd)
        observer.leader = oldest?.key
        observer.next = view.word(StoreWord.revision) + 1
        if let pair = oldest { tell(observer, header(view), pair) }
      }
      follow(observer)
    } catch {
      end(observer, error)
    }
  }

  /// Watches the leader's key, or the whole queue if there is no leader, from the first unseen revision.
  func follow(_ observer: LeaderObserver) {
    if isOverBudget(observer) { return }
    let after = observer.next - 1
    if let leader = observer.leader {
      observer.watch = watch(leader, after: after, for: .observer(observer))
    } else {
      observer.watch = watch(
        observer.prefix, observer.prefixEnd, after: after, skipsDeletes: true, for: .observer(observer))
    }
  }

  func take(_ response: WatchResponse, _ observer: LeaderObserver) {
    guard observer.leader != nil else { return begin(observer, response) }
    for event in response.events {
      observer.next = UInt64(clamping: event.kv.modRevision) + 1
      if event.kind == .delete {
        unwatch(&observer.watch)
        return look(observer)
      }
      tell(observer, response.header, event.kv)
    }
    if isOverBudget(observer) { unwatch(&observer.watch) }
  }

  /// There was no leader, so the first key that is put becomes the leader.
  private func begin(_ observer: LeaderObserver, _ response: WatchResponse) {
    guard let first = response.events.first(where: { $0.kind == .put })?.kv else { return }
    unwatch(&observer.watch)
    var header = response.header
    header.revision = first.modRevision
    observer.leader = first.key
    observer.next = UInt64(clamping: first.modRevision) + 1
    tell(observer, header, first)
    follow(observer)
  }

  /// Omits a write that has changed nothing, such as that of a second Campaign with the leader's lease.
  private func tell(_ observer: LeaderObserver, _ header: ResponseHeader, _ pair: KeyValue) {
    var hasher = Hasher()
    hasher.combine([pair.createRevision, pair.lease, Int64(pair.key.count)])
    for bytes in [pair.key, pair.value] { bytes.withUnsafeBytes { hasher.combine(bytes: $0) } }
    let fingerprint = hasher.finalize()
    guard fingerprint != observer.fingerprint || mutant(.observerReportsRewrite) else { return }
    observer.fingerprint = fingerprint
    var response = LeaderResponse()
    response.header = header
    response.kv = pair
    observer.postedBytes += delivery(for: observer.stream).add(observer.stream) { response.encode(to: &$0) }
  }

  /// Pauses the observer if its client must read first. The frontend reports when the client has read more.
  private func isOverBudget(_ observer: LeaderObserver) -> Bool {
    guard observer.outstandingBytes >= LeaderObserver.budget else { return false }
    observer.stream.pause()
    // Check again: a read between the first check and the pause would cause no notification.
    if observer.outstandingBytes < LeaderObserver.budget {
      observer.stream.resume()
      return false
    }
    observer.isPaused = true
    return true
  }

  func drained(_ stream: ResponseStream) {
    guard let observer = observers[ObjectIdentifier(stream)], observer.isPaused,
      observer.outstandingBytes <= LeaderObserver.budget / 2
    else { return }
    observer.isPaused = false
    stream.resume()
    follow(observer)
  }

  /// Removes the observer of a closed stream.
  func closed(_ stream: ResponseStream) {
    guard let observer = observers.removeValue(forKey: ObjectIdentifier(stream)) else { return }
    unwatch(&observer.watch)
  }

  func end(_ observer: LeaderObserver, _ why: StatusError) {
    guard observers.removeValue(forKey: ObjectIdentifier(observer.stream)) != nil else { return }
    unwatch(&observer.watch)
    let error = why.asRecipe
    delivery(for: observer.stream).addEnd(observer.stream, error.code, error.message)
  }
}
