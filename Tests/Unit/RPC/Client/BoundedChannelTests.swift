// Backpressure between a client's thread and the task that reads a watch.

import Foundation
import Testing

@testable import NeedletailClient

@Suite struct BoundedChannelTests {
  /// Each element fills the buffer, and some arrive between the receiver's two checks for an element.
  @Test func aBoundedChannelResumesItsSenderExactlyOnceForEachTimeItFillsUp() async throws {
    let channel = BoundedChannel<Int>(bytesMax: 2)
    let sender = Task {
      await withCheckedContinuation { (done: CheckedContinuation<Int, Never>) in
        Thread.detachNewThread {
          var pauses = 0
          for number in 0..<20_000 where !channel.send(number, size: 2) {
            pauses += 1
            _ = channel.waitForRoom()
          }
          channel.finish()
          done.resume(returning: pauses)
        }
      }
    }
    var resumes = 0
    while try await channel.next({ resumes += 1 }) != nil {}
    #expect(await sender.value == resumes)
  }
}
