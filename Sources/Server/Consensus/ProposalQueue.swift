// The way of proposals from the reactors to the log thread, which waits for them and for the disk at once.
import CNeedletail
import Glibc
import NeedletailMember
import NeedletailThreads

/// An `MPSCQueue` with an eventfd, which is watched for edges and never read. Trivial handle; whoever made it frees it.
struct ProposalQueue: Sendable {
  private let queue = MPSCQueue()
  let eventDescriptor: Int32

  init() throws(RecoveryError) {
    // The queue's link.
    assert(MemoryLayout<Proposal>.offset(of: \.next) == 0)
    eventDescriptor = nt_eventfd()
    guard eventDescriptor >= 0 else {
      queue.free()
      throw .system(operation: "create", path: "eventfd", code: -eventDescriptor)
    }
  }

  /// Any thread; never waits.
  func push(_ proposal: UnsafeMutablePointer<Proposal>, wakes: Bool) {
    if queue.push(proposal), wakes { wake() }
  }

  /// Makes the taker look, proposals or not.
  func wake() { nt_eventfd_signal(eventDescriptor) }

  var isEmpty: Bool { queue.isEmpty }

  /// Everything pushed so far, oldest first. The taker's thread only.
  func takeAll() -> ProposalList {
    var list = ProposalList()
    var next = queue.takeAll()
    while let proposal = next {
      next = MPSCQueue.next(after: proposal)
      list.append(proposal.assumingMemoryBound(to: Proposal.self))
    }
    return list
  }

  /// The taker's thread has ended: another takes what is left.
  func leave() { queue.leave() }

  /// Nobody uses it any more.
  func free() {
    leave()
    var rest = takeAll()
    rest.freeAll()
    queue.free()
    close(eventDescriptor)
  }
}
