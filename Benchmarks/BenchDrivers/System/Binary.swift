// Reads build information from an executable or a library.
import CNeedletail
import Foundation

package struct Binary {
  package let path: String
  private let bytes: Data

  init?(path: String) {
    guard let bytes = try? Data(contentsOf: URL(fileURLWithPath: path), options: .alwaysMapped) else { return nil }
    (self.path, self.bytes) = (path, bytes)
  }

  /// The running executable.
  package static let own = Binary(
    path: (try? FileManager.default.destinationOfSymbolicLink(atPath: "/proc/self/exe")) ?? "")

  /// A library that this process has loaded.
  static func library(_ name: String) -> Binary? {
    // Use `FileHandle`, because `String(contentsOfFile:)` reads only the first 4 KiB of a file that reports no size.
    let read = FileHandle(forReadingAtPath: "/proc/self/maps")?.readDataToEndOfFile()
    let maps = String(decoding: read ?? Data(), as: UTF8.self)
    guard let line = maps.split(separator: "\n").first(where: { $0.contains("/" + name) }),
      let start = line.firstIndex(of: "/")
    else { return nil }
    return Binary(path: String(line[start...]))
  }

  /// Whether the binary was built with assertions, as some of Debian's libraries are. They slow down every call.
  var hasAssertions: Bool { text(after: "__assert_fail", { _ in true }) != nil }

  /// The fallback for an installed binary, from which the compiler's full version is stripped.
  static var compilerRelease: String {
    #if compiler(>=6.4)
      "Swift version 6.4 or later"
    #else
      "Swift version 6.3"
    #endif
  }

  /// The version string that the compiler embeds in the binary.
  var compiler: String? {
    // `compilerRelease` is in the binary too, but lacks the tag in parentheses.
    text(after: "Swift version ") { $0.first?.isNumber == true && $0.contains("(") }.map { "Swift version " + $0 }
  }

  /// The text from the end of `mark` to the next control character. Uses the first match that `isWanted`.
  private func text(after mark: String, _ isWanted: (String) -> Bool) -> String? {
    bytes.withUnsafeBytes { all in
      var rest = all
      // `Data.range(of:)` compares byte by byte, and every run searches megabytes.
      while let start = rest.baseAddress, let found = nt_memmem(start, rest.count, mark, mark.utf8.count) {
        rest = Bytes(rebasing: rest.dropFirst(found - start + mark.utf8.count))
        let text = String(decoding: rest.prefix(200).prefix { $0 >= 32 }, as: UTF8.self)
        if isWanted(text) { return text }
      }
      return nil
    }
  }
}
