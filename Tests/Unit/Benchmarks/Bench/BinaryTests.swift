import Foundation
import Testing

@testable import BenchDrivers

@Suite struct BinaryTests {
  private static let full = "Swift version 6.3.1 (swift-6.3.1-RELEASE)"

  /// `|` stands for a NUL byte, which would cut off the line that names the test case.
  @Test(
    arguments: [
      ("", nil), ("Swift version ", nil), ("Swift version 6.3|(", nil), (full, full),
      ("Swift version |Swift version 6.3|\(full)|more", full),
    ] as [(String, String?)])
  func aBinaryReportsItsCompilersFullVersionAndIgnoresTheFallback(contents: String, compiler: String?) throws {
    let file = FileManager.default.temporaryDirectory.appending(path: "needletail-\(UUID())")
    try Data(contents.replacing("|", with: "\0").utf8).write(to: file)
    defer { try? FileManager.default.removeItem(at: file) }
    #expect(try #require(Binary(path: file.path)).compiler == compiler)
  }
}
