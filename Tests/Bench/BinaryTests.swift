import Foundation
import Testing

@testable import needletail_bench

@Suite struct BinaryTests {
  private static let full = "Swift version 6.3.1 (swift-6.3.1-RELEASE)"

  @Test(
    arguments: [
      ("", nil), ("Swift version ", nil), ("Swift version 6.3\0(", nil), (full, full),
      ("Swift version \0Swift version 6.3\0\(full)\0more", full),
    ] as [(String, String?)])
  func aBinaryReportsItsCompilersFullVersionAndIgnoresTheFallback(contents: String, compiler: String?) throws {
    let file = FileManager.default.temporaryDirectory.appending(path: "needletail-\(UUID())")
    try Data(contents.utf8).write(to: file)
    defer { try? FileManager.default.removeItem(at: file) }
    #expect(try #require(Binary(path: file.path)).compiler == compiler)
  }
}
