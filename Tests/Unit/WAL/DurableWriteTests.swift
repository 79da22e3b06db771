import Foundation
import Testing

@testable import NeedletailWAL

struct DurableWriteTests {
  /// Finishes a write of 100 bytes at offset 20 of an empty file, as if io_uring had completed it with `outcome`.
  private func check(afterRing outcome: Int32, result: Int, fileSize: Int) throws {
    let file = try #require(tmpfile())
    defer { fclose(file) }
    let found = [UInt8](repeating: 7, count: 100).withUnsafeBytes {
      DurableWrite(descriptor: fileno(file), bytes: $0, offset: 20).finish(afterRing: outcome)
    }
    #expect(found == result)
    #expect(lseek(fileno(file), 0, SEEK_END) == fileSize)
  }

  @Test(arguments: [-EAGAIN, -EINTR, -ECANCELED, 0, 99]) func aWriteThatIOUringLeftUnfinishedIsRetried(outcome: Int32)
    throws
  {
    try check(afterRing: outcome, result: 100, fileSize: 120)
  }

  @Test(arguments: [100, -EIO, -ENOSPC]) func aWriteThatIOUringCompletedOrFailedIsNotRetried(outcome: Int32) throws {
    try check(afterRing: outcome, result: Int(outcome), fileSize: 0)
  }
}
