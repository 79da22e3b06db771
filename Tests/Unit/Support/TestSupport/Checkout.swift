import Foundation

/// The root of the repository, for tests that read its files.
package let checkout = (0..<5).reduce(URL(fileURLWithPath: #filePath)) { url, _ in url.deletingLastPathComponent() }
